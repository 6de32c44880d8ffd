//! Tests backups on standard input, standard output and pipes, as a shell script uses them.

use std::fs;
use std::path::Path;
use std::process::Command;

use compat_tests::cache;
use compat_tests::ensemble::EnsembleBuilder;
use compat_tests::output::Capture as _;
use compat_tests::server::{ServerKind, ServerSetup, oxkeeper_binary};
use compat_tests::suite::SkipReason;
use compat_tests::wire::Client;

/// Runs a script in `dir`, where `ox` is the binary. Asserts the exit code, a part of stderr, and that
/// no temporary files remain. Returns stdout.
#[track_caller]
fn run_script(dir: &Path, script: &str, code: i32, message: &str) -> String {
    let temporary = tempfile::tempdir().expect("create a temporary directory");
    let script = format!("ox() {{ \"$OX\" \"$@\"; }}; {script}");
    let output = Command::new("bash")
        .args(["-o", "pipefail", "-c", &script])
        .env("OX", oxkeeper_binary().canonicalize().expect("the binary"))
        .env("TMPDIR", temporary.path())
        .current_dir(dir)
        .capture();
    let errors = &output.stderr;
    assert_eq!(output.code(), Some(code), "{script}: {errors}");
    assert!(errors.contains(message), "{script}: {errors}");
    let left = fs::read_dir(&temporary).expect("list the directory");
    assert_eq!(left.count(), 0, "{script}");
    output.stdout
}

pub(crate) fn backups_stream_through_pipes() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let mut ensemble = EnsembleBuilder::with_voters(&[ServerKind::Oxkeeper; 3])
        .write_configs(&home.path().join("ensemble"));
    ensemble.start_all()?;
    let address = ensemble.client_address(ensemble.wait_for_leader());
    let run = |script: &str, message| run_script(home.path(), script, 0, message);
    let mut client = Client::connect(address);
    client.create("/monday", b"", 0);
    let full = format!("ox backup {address} - | cat > full");
    run(&full, "The backup contains the state at");
    client.create("/tuesday", b"", 0);
    client.close();
    let incremental = format!("cat full | ox backup {address} - --since - > later");
    run(&incremental, "The backup contains");

    let verified = run("cat full | ox backup verify - <(cat later)", "");
    for part in ["standard input contains the state", "/dev/fd/", "restored"] {
        assert!(verified.contains(part), "{verified}");
    }
    // The data directory of a crashed Helm chart pod has these files.
    run(
        "mkdir new && touch new/{myid,oxkeeper.addresses,oxkeeper.members,oxkeeper.token}",
        "",
    );
    run(
        "gzip < later | gunzip | ox restore <(cat full) - --to new",
        "",
    );
    let znodes = run("ox snapshot dump new", "");
    assert!(znodes.contains("/monday") && znodes.contains("/tuesday"));
    let alone = "ox restore - --to other < later";
    run_script(home.path(), alone, 1, "standard input is an incremental");
    Ok(())
}

pub(crate) fn broken_streams_are_errors() -> Result<(), SkipReason> {
    cache::require_command("script")?;
    let home = tempfile::tempdir().expect("create a temporary directory");
    let setup = ServerSetup::new(ServerKind::Oxkeeper, &home.path().join("server"));
    let server = setup.start()?;
    let mut client = Client::connect(server.address());
    // The backup must not fit in a pipe's buffer.
    for path in ["/a", "/b", "/c"] {
        client.create(path, &vec![b'x'; 500_000], 0);
    }
    client.close();
    server.terminate();
    let data = setup.config_value("dataDir").expect("dataDir is set");
    let prepare = format!("cp -r {data} data && ox backup data - > good");
    run_script(home.path(), &prepare, 0, "");
    for (script, code, message) in [
        ("ox backup data - | true", 1, "standard output: Broken pipe"),
        ("ox backup data - > /dev/full", 1, "No space left"),
        (
            "ox backup data - 1< good",
            1,
            "cannot write to standard output",
        ),
        ("ox backup missing -", 1, "missing"),
        ("TMPDIR=missing ox backup data -", 1, "TMPDIR missing"),
        ("ox backup data - --keep 1", 1, "requires a file name"),
        ("ox backup verify - - < good", 1, "only once"),
        (
            "head -c 9000 good | ox backup verify -",
            3,
            "standard input: the archive is truncated",
        ),
        (
            "head -c -1 good | ox restore - --to new",
            1,
            "truncated. Nothing was restored",
        ),
        (
            "sed s/xxx/xyx/ good | ox restore - --to new",
            1,
            "checksum mismatch",
        ),
        ("ox restore good <(false) --to new", 1, "it is empty"),
        ("ox restore - --to new < /dev/zero", 1, "standard input"),
        (
            "echo junk > data/version-2/snapshot.3; ox backup data -",
            3,
            "Nothing was written",
        ),
    ] {
        assert_eq!(run_script(home.path(), script, code, message), "");
        assert!(!home.path().join("new").exists(), "{script}");
    }
    for arguments in ["backup data -", "restore - --to new"] {
        let script = format!("script -qec '\"$OX\" {arguments}' /dev/null >&2");
        run_script(home.path(), &script, 1, "is a terminal");
    }
    Ok(())
}
