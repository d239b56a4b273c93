//! The `quorate-agent` binary. All of its code is in the library.

fn main() -> std::process::ExitCode {
    quorate_agent::cli::main()
}
