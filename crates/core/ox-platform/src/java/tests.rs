use super::*;

/// Parses `line` with the given variables and files. Names in capitals are variables.
fn parse(line: &str, inputs: &[(&str, &str)]) -> Result<JavaCommand, OptionError> {
    let dir = tempfile::tempdir().unwrap();
    for (name, text) in inputs {
        std::fs::write(dir.path().join(name), text).unwrap();
    }
    let resolve = |path: &Path| dir.path().join(path);
    let variable = |name: &str| std::fs::read_to_string(dir.path().join(name)).unwrap_or_default();
    let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
    OptionReader::new(&variable, &resolve).read_command(&words)
}

fn texts(command: &JavaCommand) -> Vec<&str> {
    command.options.iter().map(|word| &*word.text).collect()
}

#[test]
fn options_are_in_the_order_of_precedence() {
    let inputs = [
        ("JAVA_TOOL_OPTIONS", "-D1 -XX:VMOptionsFile=early"),
        ("early", "-D2='a b'\\c"),
        ("JDK_JAVA_OPTIONS", "@first -D4"),
        ("first", "-D3"),
        ("second", "\u{feff}-D6\r\n-XX:VMOptionsFile=late\r\n"),
        ("late", "-D7"),
        ("_JAVA_OPTIONS", "\"-D9\""),
    ];
    let command = parse("-D5 -cp a.jar @second -cp -D8 Main -Dy @first", &inputs).unwrap();
    assert_eq!(
        texts(&command).join("|"),
        "-D1|-D2=a b\\c|-D3|-D4|-D5|-D6|-D7|-D8|-D9"
    );
    assert_eq!(command.arguments, ["-Dy", "@first"]);
    assert_eq!(
        command.options[2].source,
        OptionSource::File("first".into())
    );
}

#[test]
fn only_the_parsed_main_class_makes_a_server() {
    let inputs = [("main", &*format!("-Xmx1g {QUORUM_MAIN_CLASS} zoo.cfg"))];
    for (line, expected) in [
        ("-server CLASS zoo.cfg", true),
        ("@main", true),
        ("--add-opens a/b=c -showversion CLASS", true),
        ("-m zookeeper/CLASS", true),
        ("--module=zookeeper/CLASS", true),
        ("org/apache/zookeeper/server/ZooKeeperServerMain", true),
        ("-cp CLASS Other", false),
        ("-Dmain=CLASS Other", false),
        ("Other CLASS", false),
        ("-jar CLASS", false),
        ("-version CLASS", false),
        ("--dry-run CLASS", false),
        ("-cp", false),
    ] {
        let command = parse(&line.replace("CLASS", QUORUM_MAIN_CLASS), &inputs).unwrap();
        assert_eq!(command.is_server(), expected, "{line}");
    }
}

#[test]
fn argument_file_has_comments_quotes_and_escapes() {
    let text = "-Da=a\\b \"-Db=a b\\tc\\\\d\\q\" # -Dx\n-Dy=ab#cd\n-Dc=\"one \\\n   two\"\n\
                -Dd='it\"s' -De=\"open\n-Df=p\"q r\"s @nested";
    let command = parse("@file", &[("file", text)]).unwrap();
    assert_eq!(
        texts(&command).join("|"),
        "-Da=a\\b|-Db=a b\tc\\dq|-Dc=one two|-Dd=it\"s|-De=open|-Df=pq rs"
    );
    assert_eq!(command.main_class.as_deref(), Some("@nested"));
}

#[test]
fn long_class_path_is_one_word() {
    let text = format!(
        "-cp \"{}\" Main",
        "/opt/app/lib/some-library-1.0.jar:\\\n  ".repeat(40_000)
    );
    let command = parse("@file", &[("file", &text)]).unwrap();
    assert_eq!(command.main_class.as_deref(), Some("Main"));
}

#[test]
fn unreadable_options_are_errors() {
    let [many, too_many] = [15_000, 25_000].map(|count| "-Da ".repeat(count));
    let large = "#".repeat(9 << 20);
    for (line, input, expected) in [
        ("@missing", ("file", ""), "No such file"),
        ("@/dev/zero", ("file", ""), "not a regular file"),
        ("@file", ("file", "-\0D\0"), "UTF-16"),
        ("@file @file", ("file", &large), "larger than"),
        ("@file @file", ("file", &many), "more than 20000"),
        (
            "-XX:VMOptionsFile=file",
            ("file", &too_many),
            "more than 20000",
        ),
        ("Main", ("_JAVA_OPTIONS", &too_many), "more than 20000"),
        ("Main", ("_JAVA_OPTIONS", "-Da=it's"), "unmatched quote"),
        (
            "-XX:VMOptionsFile=file",
            ("file", "-XX:VMOptionsFile=file"),
            "another file",
        ),
    ] {
        let error = parse(line, &[input]).unwrap_err();
        assert!(error.reason.contains(expected), "{line}: {error:?}");
    }
}
