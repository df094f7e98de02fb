//! The program `cman-witness`. Its code is in a library, so that the fuzzer can call its parsers.
#![forbid(unsafe_code)]

fn main() -> std::process::ExitCode {
    cman_witness::main()
}
