//! The entry point of the drop-in image: finds out which image the container was written for,
//! prepares what that one would, and runs the command.
//!
//! Invariant: a wrong guess neither hides data, nor keeps them outside a volume, nor leaves out
//! authentication. Files for one image often carry variables of the other, so the volumes alone
//! decide where the data are.

use std::ffi::OsString;
use std::fs;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use super::bitnami::{self, Places};
use super::environment::Environment;
use super::failure::{Failure, step};
use super::files::has_data;
use super::official::Container;

/// Variables that only the official image knows.
const OFFICIAL_ONLY: [&str; 6] = [
    "ZOO_MY_ID",
    "ZOO_CFG_EXTRA",
    "ZOO_STANDALONE_ENABLED",
    "ZOO_ADMINSERVER_ENABLED",
    "ZOO_AUTOPURGE_PURGEINTERVAL",
    "ZOO_AUTOPURGE_SNAPRETAINCOUNT",
];

/// Bitnami's switches that keep somebody out.
const GUARDS: [&str; 4] = [
    "ZOO_ENABLE_AUTH",
    "ZOO_ENABLE_QUORUM_AUTH",
    "ZOO_TLS_CLIENT_ENABLE",
    "ZOO_TLS_QUORUM_ENABLE",
];

const CHOOSE: &str = "To choose, set the entry point: /docker-entrypoint.sh for the official image, \
    /entrypoint.sh for Bitnami's";

#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// The image whose variables count; without it, variables and volumes tell.
    #[arg(long)]
    like: Option<Image>,
    #[arg(required = true, last = true)]
    command: Vec<OsString>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Image {
    Official,
    Bitnami,
}

/// What the container's files show.
#[derive(Default)]
struct Found {
    official_config: bool,
    official_data: bool,
    bitnami_config: bool,
    bitnami_data: bool,
    bitnami_volume: bool,
}

pub(super) fn run(arguments: &Arguments, environment: &Environment) -> Result<ExitCode, Failure> {
    let words = &arguments.command;
    let program = Path::new(&words[0]);
    let mut command = Command::new(program);
    command.args(&words[1..]);
    let is_server = program.ends_with("zkServer.sh");
    let calls_server = words
        .iter()
        .any(|word| word.to_string_lossy().contains("zkServer.sh"));
    let is_chosen = arguments.like.is_some();
    let found = Found::look(environment);
    match arguments.like.unwrap_or_else(|| found.image(environment)) {
        Image::Official => {
            if calls_server && !is_chosen {
                found.check_official(environment)?;
            }
            let container =
                Container::from_environment(|name| environment.plain(name).map(str::to_owned));
            if is_server {
                container.drop_root()?;
            }
            match container.prepare() {
                // Bitnami's image runs a shell or a client without any folder that it may write.
                Err(error) if !calls_server => eprintln!("{error}"),
                prepared => prepared?,
            }
        }
        Image::Bitnami if calls_server || is_chosen => {
            let mut places = Places::usual(environment)?;
            if !is_chosen && !found.keeps_data_as_bitnami()? {
                places.data = official_folder(environment, "ZOO_DATA_DIR", "/data");
                places.data_log.get_or_insert_with(|| "/datalog".into());
            }
            if is_server || is_chosen {
                places.drop_root()?;
            }
            bitnami::prepare(environment, &places)?;
            if calls_server {
                bitnami::root_acl::begin(&places.data)?;
            }
            command.envs(bitnami::exported(environment, &places)?);
        }
        // Its run.sh comes back here.
        Image::Bitnami => {}
    }
    Err(step("run", program)(command.exec()))
}

/// The minimal image knows only the official image's variables. With Bitnami's, a new server would
/// be open, or write beside its volume, and is refused. One that has data goes on with a warning.
pub(super) fn check_minimal(environment: &Environment, data_dir: &Path) -> Result<(), Failure> {
    let is_unused = has_bitnami_volume() && !data_dir.starts_with("/bitnami");
    let volume = is_unused.then_some("the volume below /bitnami");
    for what in guard(environment).into_iter().chain(volume) {
        let complaint =
            format!("{what} has no effect in the minimal image: take the drop-in image");
        if !has_data(data_dir) {
            return Err(Failure::Refused(complaint));
        }
        eprintln!("{complaint}");
    }
    Ok(())
}

fn guard(environment: &Environment) -> Option<&'static str> {
    GUARDS
        .into_iter()
        .find(|name| environment.is_on(name).unwrap_or(true))
}

fn official_folder(environment: &Environment, name: &str, default: &str) -> PathBuf {
    environment.plain(name).unwrap_or(default).into()
}

fn has_bitnami_volume() -> bool {
    let mounts = fs::read("/proc/self/mounts").unwrap_or_default();
    let mounts = String::from_utf8_lossy(&mounts);
    let mut points = mounts.lines().filter_map(|line| line.split(' ').nth(1));
    let files = Path::new(bitnami::DATA).join("version-2");
    points.any(|point| point != "/" && files.starts_with(point))
}

impl Found {
    fn look(environment: &Environment) -> Self {
        let conf = official_folder(environment, "ZOO_CONF_DIR", "/conf");
        let files = ["zoo.cfg", "java.env", "zookeeper-env.sh"];
        Self {
            official_config: files.iter().any(|name| conf.join(name).is_file()),
            official_data: has_data(&official_folder(environment, "ZOO_DATA_DIR", "/data")),
            bitnami_config: Path::new(bitnami::CONF).join("zoo.cfg").is_file(),
            bitnami_data: has_data(Path::new(bitnami::DATA)),
            bitnami_volume: has_bitnami_volume(),
        }
    }

    fn image(&self, environment: &Environment) -> Image {
        let any = |names: &[&str]| names.iter().any(|name| environment.has(name));
        let servers = environment
            .plain("ZOO_SERVERS")
            .map(str::trim)
            .unwrap_or_default();
        let is_admitted = any(&bitnami::ADMISSIONS);
        // The first sign that is there decides.
        let signs = [
            (self.bitnami_config, Image::Bitnami),
            (
                self.official_config || servers.contains('='),
                Image::Official,
            ),
            (self.bitnami_data || self.bitnami_volume, Image::Bitnami),
            (guard(environment).is_some(), Image::Bitnami),
            (
                is_admitted && any(&["ZOO_SERVER_ID", "ZOO_PORT_NUMBER"]),
                Image::Bitnami,
            ),
            (any(&OFFICIAL_ONLY), Image::Official),
            (is_admitted || !servers.is_empty(), Image::Bitnami),
        ];
        let first = signs.into_iter().find(|(is_there, _)| *is_there);
        first.map_or(Image::Official, |(_, image)| image)
    }

    fn check_official(&self, environment: &Environment) -> Result<(), Failure> {
        let volume = self.bitnami_data || (self.bitnami_volume && !self.official_data);
        match guard(environment).or(volume.then_some("the volume below /bitnami")) {
            None => Ok(()),
            Some(what) => Err(Failure::Refused(format!(
                "ZOO_SERVERS or the files in /conf are written for the official image, where {what} \
                 has no effect. {CHOOSE}"
            ))),
        }
    }

    fn keeps_data_as_bitnami(&self) -> Result<bool, Failure> {
        match (self.official_data, self.bitnami_data) {
            (true, true) => Err(Failure::Refused(format!(
                "both ZOO_DATA_DIR and {} have data. {CHOOSE}",
                bitnami::DATA
            ))),
            (false, false) => Ok(self.bitnami_volume || self.bitnami_config),
            (_, has_data) => Ok(has_data),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_tell_the_image_even_beside_stray_ones() {
        for (variables, image) in [
            ("", Image::Official),
            ("ZOO_SERVER_ID=1", Image::Official),
            ("ALLOW_ANONYMOUS_LOGIN=yes|ZOO_MY_ID=2", Image::Official),
            (
                "ALLOW_ANONYMOUS_LOGIN=yes|ZOO_SERVERS=server.1=a:1:2;3",
                Image::Official,
            ),
            ("ALLOW_ANONYMOUS_LOGIN=yes", Image::Bitnami),
            (
                "ALLOW_ANONYMOUS_LOGIN=yes|ZOO_MY_ID=2|ZOO_SERVER_ID=2",
                Image::Bitnami,
            ),
            ("ZOO_SERVERS=a:1:2,b:1:2", Image::Bitnami),
            ("ZOO_ENABLE_AUTH=yes|ZOO_MY_ID=2", Image::Bitnami),
        ] {
            assert_eq!(
                Found::default().image(&Environment::of(variables)),
                image,
                "{variables}"
            );
        }
    }

    #[test]
    fn the_minimal_image_begins_no_server_that_was_meant_to_be_closed() {
        let data = tempfile::tempdir().unwrap();
        let check = |variables: &str| check_minimal(&Environment::of(variables), data.path());
        check("ZOO_ENABLE_AUTH=no").unwrap();
        let error = check("ZOO_ENABLE_AUTH=yes").unwrap_err().to_string();
        assert!(error.contains("ZOO_ENABLE_AUTH has no effect"), "{error}");
        fs::create_dir(data.path().join("version-2")).unwrap();
        fs::write(data.path().join("version-2/snapshot.0"), "").unwrap();
        check("ZOO_ENABLE_AUTH=yes").unwrap();
    }

    #[test]
    fn data_that_are_there_count_more_than_an_empty_volume() {
        let mut found = Found::default();
        assert!(!found.keeps_data_as_bitnami().unwrap());
        found.bitnami_volume = true;
        assert!(found.keeps_data_as_bitnami().unwrap());
        found.official_data = true;
        assert!(!found.keeps_data_as_bitnami().unwrap());
        found.bitnami_data = true;
        assert!(found.keeps_data_as_bitnami().is_err());
        assert!(found.check_official(&Environment::default()).is_err());
    }
}
