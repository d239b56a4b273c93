//! The program `quorate`: everything is in the library.

/// With the system's allocator, a third of what many clusters cost at rest is spent in it.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    quorate::cli::main()
}
