//! Compares the stand-in's handling of options with that of a real JVM.

use std::process::Command;

use compat_tests::server::{ServerKind, ServerSetup, oxkeeper_binary};
use compat_tests::suite::SkipReason;

use super::{MAIN_CLASS, create_stand_in, run, temporary_dir, write_file};

/// A numeric property. Oxkeeper quotes an invalid value in a warning.
const PROPERTY: &str = "zookeeper.maxCnxns";

pub(super) fn stand_in_gets_the_properties_of_the_real_jvm() -> Result<(), SkipReason> {
    let dir = temporary_dir();
    let java = create_stand_in(dir.path())?.join("bin/java");
    let expand = |text: &str| text.replace("-DP", &format!("-D{PROPERTY}"));
    for (name, text) in [
        (
            "args",
            "# -DP=comment\n\"-DP=a\\\\b \\\n  c\" -DP=cut#off\r\n",
        ),
        ("vm", "-DP='v\\m file'"),
        ("nested", "-XX:VMOptionsFile=vm"),
    ] {
        write_file(dir.path().join(name), &expand(text));
    }
    for (line, tool, launcher, overriding) in [
        ("-DP=first -DP=CORP\\\"x\"", "", "", ""),
        ("-Xmx64m", "-DP='to ol'\\", "", ""),
        ("-Xmx64m", "-DP=tool", "-DP=\"laun cher\"", ""),
        ("-DP=line", "-DP=tool", "-DP=launcher", ""),
        ("-DP=line", "-DP=tool", "-DP=launcher", "-DP=last"),
        ("-DP=line @args", "", "", ""),
        ("@args -DP=line", "", "", ""),
        ("-Xmx64m", "-DP=tool", "@args", ""),
        ("-DP=line @nested", "", "", ""),
        ("-XX:VMOptionsFile=vm -DP=line", "", "", ""),
        ("-DP=line", "", "", "-XX:VMOptionsFile=vm"),
        ("-cp a.jar -DP=line", "-XX:VMOptionsFile=vm", "", ""),
    ] {
        let run_with = |last: [&str; 2]| {
            let mut command = Command::new(&java);
            command.current_dir(&dir).args(expand(line).split(' '));
            let names = ["JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "_JAVA_OPTIONS"];
            command.envs(
                names
                    .into_iter()
                    .zip([tool, launcher, overriding].map(expand)),
            );
            run(command.args(last)).1
        };
        let settings = run_with(["-XshowSettings:properties", "-version"]);
        let prefix = format!("    {PROPERTY} = ");
        let value = settings.lines().find_map(|line| line.strip_prefix(&prefix));
        let value = value.unwrap_or_else(|| panic!("{line}: {settings}"));
        let log = run_with([MAIN_CLASS, "missing.cfg"]);
        let warning = format!("maxCnxns: \"{value}\" is not a number");
        assert!(log.contains(&warning), "{line}: expected {value}:\n{log}");
    }
    Ok(())
}

pub(super) fn real_jvm_and_its_tools_run_through_the_stand_in() -> Result<(), SkipReason> {
    let dir = temporary_dir();
    let home = create_stand_in(dir.path())?;
    let direct = run(Command::new("java").arg("-version"));
    assert_eq!(
        run(Command::new(home.join("bin/java")).arg("-version")),
        direct
    );
    let (code, help) = run(Command::new(home.join("bin/keytool")).arg("-help"));
    assert!(code == Some(0) && help.contains("-genkeypair"), "{help}");
    assert!(home.join("release").is_file());
    Ok(())
}

pub(super) fn check_names_the_replacement_for_jmx() -> Result<(), SkipReason> {
    let dir = temporary_dir();
    let file = dir.path().join("options");
    write_file(&file, "-Dzookeeper.enforce.auth.schemes=digest");
    let _server = ServerSetup::new(ServerKind::reference(), dir.path())
        .with_env_var("_JAVA_OPTIONS", "-XX:VMOptionsFile=options")
        .start()?;
    let check = |options: &[&str]| {
        let mut command = Command::new(oxkeeper_binary());
        command.args(["trial", "check"]).args(options);
        run(command.arg(dir.path().join("zoo.cfg")))
    };
    // The launcher's next start reads the file again.
    write_file(
        &file,
        "-javaagent:/opt/jmx_prometheus_javaagent.jar=127.0.0.1:9404:missing.yml -javaagent:jolokia.jar=password=secret \
         -Dcom.sun.management.jmxremote.port=9999",
    );
    let (code, text) = check(&["--stand-in"]);
    for expected in [
        "monitoring will stop, because Oxkeeper cannot load the agent -javaagent:jolokia.jar",
        "monitoring that uses it will stop",
        "port 9404 will stay closed: missing.yml: No such file",
    ] {
        assert!(text.contains(expected), "{expected}: {text}");
    }
    assert!(code == Some(0) && !text.contains("secret"), "{text}");

    write_file(&file, "-Dzookeeper.authProvider.1=com.example.Ldap");
    let (code, text) = check(&["--stand-in"]);
    assert!(code == Some(3) && text.contains("Java plugins"), "{text}");
    std::fs::remove_file(&file).expect("remove the file");
    for options in [&["--stand-in"][..], &[]] {
        let (code, text) = check(options);
        assert!(
            code == Some(3) && text.contains("JVM are unknown"),
            "{text}"
        );
    }
    Ok(())
}
