//! The `holdfast` program, which joins the server in this package's library to the client commands of `holdfast-cli`.
#![deny(unsafe_code)]

mod cli;
mod help;
#[cfg(all(target_env = "gnu", target_feature = "crt-static"))]
#[expect(unsafe_code, reason = "the resolver of the C library has no safe interface")]
mod resolver;
mod tips;

use std::ops::ControlFlow;
use std::process::ExitCode;

fn main() -> ExitCode {
    #[cfg(all(target_env = "gnu", target_feature = "crt-static"))]
    resolver::use_built_in_sources();
    holdfast::configure_allocator();
    holdfast::end_with_parent();
    let cli = match holdfast::rewrite_minio_arguments(std::env::args_os().collect()) {
        ControlFlow::Continue(words) => help::parse(words),
        ControlFlow::Break(exit) => return exit,
    };
    let json = cli.json;
    match cli::run(cli) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            failure.report(json);
            ExitCode::from(failure.exit as u8)
        }
    }
}
