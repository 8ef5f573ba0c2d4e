//! The `holdfast` program, which joins the server in this package's library to the client commands of `holdfast-cli`.
#![forbid(unsafe_code)]

mod cli;
mod help;

use std::process::ExitCode;

fn main() -> ExitCode {
    holdfast::configure_allocator();
    let cli = help::parse();
    let json = cli.json;
    match cli::run(cli) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            failure.report(json);
            ExitCode::from(failure.exit as u8)
        }
    }
}
