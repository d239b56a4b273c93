//! The `quorate` program: the command line, with the daemon behind `quorate serve`.

/// The system allocator accounts for a third of the CPU time that many idle clusters need.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    quorate_cli::main(quorate_daemon::serve::serve)
}
