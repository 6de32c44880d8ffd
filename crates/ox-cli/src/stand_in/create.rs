//! `oxkeeper java-stand-in`: creates a stand-in, or changes the Java home that it records.
//!
//! Invariant: only what an earlier run made is replaced or removed, and `bin/java` never
//! disappears, because a launcher would then fall back to a real JVM.

use std::ffi::OsStr;
use std::fs::{self, File, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use ox_command::output;
use ox_command::text::escape_message;
use ox_platform::java::STAND_IN_MARKER;
use ox_txnlog::{CallerError, IoContext, IoFailure, shell_quote};

use super::home::{REAL_HOME_LINK, check_real_home, is_stand_in, locate_program};

const MARKER_TEXT: &str =
    "bin/java in this directory is Oxkeeper. See: oxkeeper java-stand-in --help\n";

/// The name of the copy that `--copy` puts next to `bin/java`.
const COPY_NAME: &str = "oxkeeper";

/// What is linked when the real Java home cannot be listed. A link to an entry that the home lacks
/// behaves like a missing file.
const USUAL_ENTRIES: [&str; 4] = ["conf", "jre", "lib", "release"];
const USUAL_PROGRAMS: [&str; 10] = [
    "jar", "javac", "jcmd", "jfr", "jinfo", "jmap", "jps", "jstack", "jstat", "keytool",
];

#[derive(clap::Args)]
pub(crate) struct JavaStandInArgs {
    /// A new or empty directory, or an existing stand-in
    #[arg(value_name = "DIR")]
    dir: PathBuf,
    /// The real Java home, whose bin/java runs everything except a ZooKeeper server
    #[arg(long, value_name = "DIR")]
    java_home: Option<PathBuf>,
    /// Copy this binary into the stand-in, so that another container can mount it at any path. The
    /// Java home then needs to exist only in that container
    #[arg(long)]
    copy: bool,
}

pub(crate) fn run(arguments: &JavaStandInArgs) -> ExitCode {
    output::run(|out| {
        let dir = std::path::absolute(&arguments.dir)?;
        // Links are kept, because a package upgrade may rename the directory behind them.
        let real_home = arguments.java_home.as_ref().map(std::path::absolute);
        let real_home = real_home.transpose()?;
        let is_elsewhere = |home: &Path| arguments.copy && is_in_another_container(home, &dir);
        if let Some(real_home) = &real_home
            && !is_elsewhere(real_home)
        {
            check_real_home(real_home).map_err(|reason| {
                format!("--java-home must be the directory that contains bin/java: {reason}")
            })?;
        }
        let mut program = find_own_program()?;
        create_marked_dir(&dir)?;
        if arguments.copy {
            program = install_copy(&dir, &program)?;
        } else {
            link_program(&dir, &program)?;
        }
        match &real_home {
            Some(real_home) if is_elsewhere(real_home) => record_unchecked(&dir, real_home)?,
            Some(real_home) => record(&dir, real_home)?,
            None => {}
        }
        let paths = [&dir, &program].into_iter().chain(&real_home);
        let mut warnings = Vec::from_iter(paths.filter_map(|path| find_private_dir(path)));
        warnings.dedup();
        if !program.starts_with(&dir) && std::env::var_os("KUBERNETES_SERVICE_HOST").is_some() {
            warnings.push(format!(
                "bin/java is a link to {}. A container without that file silently starts Apache \
                 ZooKeeper; in an init container, pass --copy",
                program.display()
            ));
        }
        let other = match dir.join(REAL_HOME_LINK).read_link() {
            Ok(real_home) => format!("run {}", real_home.join("bin/java").display()),
            Err(_) => {
                warnings.push("no Java home is recorded; pass --java-home".to_owned());
                "fail".to_owned()
            }
        };
        output::print_warnings(&warnings);
        let text = format!(
            "ZooKeeper servers run {}, and other commands {other}.\n\
             To switch a server, give its launcher one of these settings:\n  \
             JAVA_HOME={}\n  JAVA={}",
            program.display(),
            shell_quote(&dir),
            shell_quote(&dir.join("bin/java"))
        );
        writeln!(out, "{}", escape_message(&text))?;
        Ok(ExitCode::SUCCESS)
    })
}

/// Returns the path by which this program was started. It may lead through a link that names the
/// current version, and so outlast this version's directory.
fn find_own_program() -> io::Result<PathBuf> {
    let resolved = std::env::current_exe()?.canonicalize()?;
    let invoked = std::env::args_os().next().map(PathBuf::from);
    let invoked = invoked.and_then(|name| std::path::absolute(locate_program(&name)?).ok());
    let is_same = |path: &PathBuf| path.canonicalize().is_ok_and(|path| path == resolved);
    Ok(invoked.filter(is_same).unwrap_or(resolved))
}

/// Returns whether the Java home of the stand-in `dir` can only be checked where the server runs.
fn is_in_another_container(real_home: &Path, dir: &Path) -> bool {
    !real_home.starts_with(dir) && !real_home.join("bin/java").exists()
}

/// Creates the marker and `bin`, unless they are in place.
fn create_marked_dir(dir: &Path) -> Result<(), CallerError> {
    if !is_stand_in(dir) {
        create_public_dir(dir)?;
        if dir.read_dir().io_context("list", dir)?.next().is_some() {
            let shown = dir.display();
            return Err(
                format!("{shown} is neither empty nor a stand-in; name a new directory").into(),
            );
        }
        let marker = dir.join(STAND_IN_MARKER);
        fs::write(&marker, MARKER_TEXT).io_context("write", &marker)?;
    }
    Ok(create_public_dir(&dir.join("bin"))?)
}

fn link_program(dir: &Path, program: &Path) -> Result<(), CallerError> {
    let java = dir.join("bin/java");
    if java.canonicalize().ok() != Some(program.canonicalize()?) {
        replace_link(program, &java)?;
    }
    Ok(())
}

/// Copies `program` into the stand-in, and makes `bin/java` a relative link to it. Returns the copy's
/// path. A server that runs an earlier copy is not affected.
fn install_copy(dir: &Path, program: &Path) -> Result<PathBuf, IoFailure> {
    let copy = dir.join("bin").join(COPY_NAME);
    let temporary = clear_temporary_path(&copy);
    let write = || -> io::Result<()> {
        let mut file = File::create_new(&temporary)?;
        io::copy(&mut File::open(program)?, &mut file)?;
        file.set_permissions(Permissions::from_mode(0o755))?;
        file.sync_all()?;
        fs::rename(&temporary, &copy)
    };
    let written = write().inspect_err(|_| _ = fs::remove_file(&temporary));
    written.io_context("write", &copy)?;
    replace_link(Path::new(COPY_NAME), &dir.join("bin/java"))?;
    Ok(copy)
}

/// Records a Java home that this process cannot see, and links to what such a home usually has.
fn record_unchecked(dir: &Path, real_home: &Path) -> Result<(), IoFailure> {
    replace_link(real_home, &dir.join(REAL_HOME_LINK))?;
    for name in USUAL_ENTRIES {
        add_link(dir, Path::new(REAL_HOME_LINK), name.as_ref())?;
    }
    let programs = Path::new("..").join(REAL_HOME_LINK).join("bin");
    for name in USUAL_PROGRAMS {
        add_link(&dir.join("bin"), &programs, name.as_ref())?;
    }
    Ok(())
}

/// Records the real Java home, and links to its other entries and programs.
fn record(dir: &Path, real_home: &Path) -> Result<(), CallerError> {
    let link = dir.join(REAL_HOME_LINK);
    let previous = link.read_link();
    replace_link(real_home, &link)?;
    if let (false, Ok(previous)) = (link.exists(), previous) {
        replace_link(&previous, &link)?;
        let text = format!("--java-home must not lead through {}", link.display());
        return Err(text.into());
    }
    link_entries(dir, Path::new(REAL_HOME_LINK))?;
    let programs = Path::new("..").join(REAL_HOME_LINK).join("bin");
    Ok(link_entries(&dir.join("bin"), &programs)?)
}

/// Gives `dir` a link to each entry of `source` that it lacks, and removes those to missing entries.
/// `source` is relative to `dir`.
fn link_entries(dir: &Path, source: &Path) -> Result<(), IoFailure> {
    for entry in dir.read_dir().io_context("list", dir)? {
        let link = entry.io_context("list", dir)?.path();
        if link.read_link().is_ok_and(|to| to.starts_with(source)) && !link.exists() {
            fs::remove_file(&link).io_context("remove", &link)?;
        }
    }
    let real = dir.join(source);
    for entry in real.read_dir().io_context("list", &real)? {
        let name = entry.io_context("list", &real)?.file_name();
        add_link(dir, source, &name)?;
    }
    Ok(())
}

/// Gives `dir` a link to the entry `name` of `source`, unless it has such an entry.
fn add_link(dir: &Path, source: &Path, name: &OsStr) -> Result<(), IoFailure> {
    let link = dir.join(name);
    if link.symlink_metadata().is_err() {
        symlink(source.join(name), &link).io_context("create", &link)?;
    }
    Ok(())
}

/// Returns an unused path from which to rename a file to `path`.
fn clear_temporary_path(path: &Path) -> PathBuf {
    let temporary = path.with_added_extension(std::process::id().to_string());
    // A restarted container has the same PID. If the removal fails, the caller's creation does too.
    _ = fs::remove_file(&temporary);
    temporary
}

fn replace_link(target: &Path, link: &Path) -> Result<(), IoFailure> {
    let temporary = clear_temporary_path(link);
    symlink(target, &temporary).io_context("create", link)?;
    fs::rename(&temporary, link).io_context("replace", link)
}

/// Creates a directory and its parents so that the server's user can enter them, whatever the umask.
fn create_public_dir(dir: &Path) -> Result<(), IoFailure> {
    let missing: Vec<_> = dir.ancestors().take_while(|dir| !dir.exists()).collect();
    let create = |dir: &Path| -> io::Result<()> {
        fs::create_dir(dir)?;
        fs::set_permissions(dir, Permissions::from_mode(0o755))
    };
    let mut from_the_top = missing.into_iter().rev();
    from_the_top.try_for_each(|dir| create(dir).io_context("create", dir))
}

/// Returns a warning if other users cannot reach `path`.
fn find_private_dir(path: &Path) -> Option<String> {
    let is_private = |path: &&Path| path.metadata().is_ok_and(|found| found.mode() & 0o001 == 0);
    let private = path.ancestors().find(is_private)?;
    Some(format!(
        "not all users can access {}. If the server's user cannot run the stand-in, Apache ZooKeeper's \
         scripts silently use the java on the PATH",
        private.display()
    ))
}
