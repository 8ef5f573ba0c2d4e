"""Benchmarks at scale: slow disks, many cores, nodes, buckets and objects. `cargo xtask bench --scale` runs them."""
