//! The program under the name `ccs_tool`. In the package, this name is a symbolic link.

fn main() -> std::process::ExitCode {
    cman_commands::main(env!("CARGO_BIN_NAME"))
}
