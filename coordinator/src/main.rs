//! The `quorate` binary. All logic is in the library.

/// The system allocator accounts for a third of the CPU time that many idle clusters need.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    quorate::cli::main()
}
