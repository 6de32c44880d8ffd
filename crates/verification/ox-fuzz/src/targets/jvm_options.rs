//! Fuzzes the files that hold JVM options.
//!
//! The first byte selects an `@` file, a VM options file of HotSpot or OpenJ9, or `java.env`. Any
//! other file that the input names is empty.

use std::path::Path;

use ox_config::EnvironmentVariables;
use ox_platform::java::{JvmOption, OptionReader, OptionSource};

use super::{split_mode_byte, write_temp_file};
use crate::harness::FuzzTarget;

pub(super) const FUZZ_TARGET: FuzzTarget = FuzzTarget {
    name: "jvm-options",
    run: |bytes| _ = read(bytes),
    memory: (2 << 20, 512),
    max_len: 4096,
    dictionary: &[
        b" -XX:VMOptionsFile=",
        b" -Xoptionsfile=",
        b" @",
        b" -cp ",
        b" -jar ",
        b" -m ",
        b" --module=",
        b"\\\n",
        b"\xef\xbb\xbf",
        b"\nexport ",
        b"${JVMFLAGS}",
    ],
    short_run_inputs: 1000,
};

/// Variables in `java.env` can grow exponentially, up to a size limit that exceeds this target's.
/// Files with more expansions are skipped.
const MAX_EXPANSIONS: usize = 8;

/// Returns whether the file is valid and sets anything.
fn read(bytes: &[u8]) -> bool {
    let (mode, text) = split_mode_byte(bytes);
    let file = write_temp_file(text);
    match mode % 4 {
        0 => read_option_file("@", file.path()),
        1 => read_option_file("-XX:VMOptionsFile=", file.path()),
        2 => read_option_file("-Xoptionsfile=", file.path()),
        _ if text.iter().filter(|byte| **byte == b'$').count() > MAX_EXPANSIONS => false,
        _ => {
            let mut variables = EnvironmentVariables::default();
            variables.read(file.path()).is_ok() && !variables.overrides().is_empty()
        }
    }
}

fn read_option_file(prefix: &str, file: &Path) -> bool {
    let variable = |_: &str| String::new();
    let empty = Path::new("/dev/null");
    let resolve = |path: &Path| if path == file { file } else { empty }.to_owned();
    let words = [format!("{prefix}{}", file.display())];
    let Ok(command) = OptionReader::new(&variable, &resolve).read_command(&words) else {
        return false;
    };
    let words = JvmOption::from_words(words, &OptionSource::CommandLine);
    let options = OptionReader::new(&variable, &resolve).read_options(words);
    let options = options.expect("the file is valid in a command");
    assert!(
        options.starts_with(&command.options),
        "{options:?} and {command:?}"
    );
    !options.is_empty()
}

#[cfg(test)]
mod tests {
    #[test]
    fn seeds_are_valid() {
        crate::targets::assert_seeds_are_accepted(&super::FUZZ_TARGET, super::read);
    }
}
