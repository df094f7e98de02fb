//! The program `cman`.

fn main() -> std::process::ExitCode {
    cman_commands::main(env!("CARGO_BIN_NAME"))
}
