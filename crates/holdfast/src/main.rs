//! The entry point of the `holdfast` program, whose code is in the library of this package.
#![forbid(unsafe_code)]

fn main() -> std::process::ExitCode {
    holdfast::run()
}
