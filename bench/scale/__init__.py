"""The benchmarks that `cargo xtask bench` runs, and the code that writes their figures into bench/README.md."""
