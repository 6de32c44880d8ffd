//! MIT's KDC on loopback with three realms, and its tools. Nothing of the machine's own Kerberos is
//! read, and nothing is looked up in DNS unless a test sets [`Kdc::uses_dns`].

use std::cell::Cell;
use std::fs;
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::{SystemTime, UNIX_EPOCH};

use crate::cache;
use crate::ensemble::wait_for;
use crate::ports::ReservedPort;
use crate::programs::assert_succeeds;
use crate::suite::SkipReason;
use ox_launch::Process;
use tempfile::TempDir;

/// The Kerberos realm that the servers belong to.
pub const HOME_REALM: &str = "HOME.TEST";
pub const TRUSTED_REALM: &str = "TRUSTED.TEST";
pub const UNKNOWN_REALM: &str = "STRANGE.TEST";
const ALL_REALMS: [&str; 3] = [HOME_REALM, TRUSTED_REALM, UNKNOWN_REALM];

pub const SERVICE_PRINCIPAL: &str = "zookeeper/localhost@HOME.TEST";
pub const BOB_PRINCIPAL: &str = "bob@HOME.TEST";
pub const CAROL_PRINCIPAL: &str = "carol@TRUSTED.TEST";

/// A `krb5.conf` line that makes the KDC and clients tolerate clock skew and expired tickets, so
/// that the server has to detect them.
pub const LENIENT_CLOCK_SKEW: &str = "clockskew = 86400";

pub struct Kdc {
    /// Declared first, so that it is killed before its directory is deleted.
    process: Option<Process>,
    /// The directory into which the Kerberos packages were unpacked.
    root: PathBuf,
    home: TempDir,
    port: ReservedPort,
    files: Cell<usize>,
    /// Whether [`Self::write_krb5_conf`] omits the `kdc` lines, so that the KDC is found through
    /// DNS. Only for tests in their own network namespace.
    pub uses_dns: bool,
}

impl Kdc {
    /// Creates the directory for keytabs and configuration files without starting the KDC, for
    /// tests that run a different KDC implementation.
    pub fn new_unstarted() -> Result<Self, SkipReason> {
        let packages = cache::cache_dir().join("kerberos");
        if !packages.join(".stamp").exists() {
            return Err(SkipReason(
                "no KDC in the cache directory: run compat-tests/fetch.sh".into(),
            ));
        }
        Ok(Self {
            root: packages.join("root"),
            home: tempfile::tempdir().expect("create a temporary directory"),
            port: ReservedPort::reserve(),
            process: None,
            files: Cell::new(0),
            uses_dns: false,
        })
    }

    /// Starts the KDC with the principals [`SERVICE_PRINCIPAL`] and [`BOB_PRINCIPAL`].
    pub fn start() -> Result<Self, SkipReason> {
        let mut kdc = Self::new_unstarted()?;
        fs::rename(
            kdc.write_krb5_conf(HOME_REALM, LENIENT_CLOCK_SKEW),
            kdc.path("krb5.conf"),
        )
        .expect("rename the file");
        kdc.write_kdc_conf(&kdc.address());
        for realm in ALL_REALMS {
            assert_succeeds(
                kdc.tool_command("sbin/kdb5_util")
                    .args(["-r", realm, "-P", "master", "create", "-s"]),
            );
        }
        kdc.add_principal(SERVICE_PRINCIPAL);
        kdc.add_principal(BOB_PRINCIPAL);
        kdc.run();
        Ok(kdc)
    }

    fn write_kdc_conf(&self, tcp_listen: &str) {
        let (home, udp) = (self.home.path().display(), self.address());
        let realms = ALL_REALMS.map(|realm| {
            format!("{realm} = {{\ndatabase_name = {home}/{realm}\nkey_stash_file = {home}/{realm}.key\nreject_bad_transit = false\n}}\n")
        });
        let text = format!(
            "[kdcdefaults]\nkdc_listen = {udp}\nkdc_tcp_listen = \"{tcp_listen}\"\n\
             [dbmodules]\ndb_module_dir = {}\n\
             [logging]\ndefault = FILE={home}/tools.log\nkdc = FILE={home}/kdc.log\n[realms]\n{}",
            self.library_path("krb5/plugins/kdb"),
            realms.concat(),
        );
        fs::write(self.path("kdc.conf"), text).expect("write the file");
    }

    fn run(&mut self) {
        let log = self.path("kdc.log");
        fs::write(&log, "").expect("write the file");
        let mut command = self.tool_command("sbin/krb5kdc");
        command
            .arg("-n")
            .args(ALL_REALMS.iter().flat_map(|realm| ["-r", realm]));
        let process = Process::spawn(&mut command, self.path("kdc.out").as_ref());
        let process = self.process.insert(process.expect("start the KDC"));
        wait_for("the KDC", || {
            let log = fs::read_to_string(&log).expect("read the file");
            assert!(process.is_running(), "the KDC exited:\n{log}");
            log.contains("commencing operation").then_some(())
        });
    }

    pub fn stop(&mut self) {
        self.process = None;
    }

    pub fn restart_without_tcp(&mut self) {
        self.stop();
        self.write_kdc_conf("");
        self.run();
        assert!(TcpStream::connect(self.address()).is_err());
    }

    /// Returns the KDC's address. The KDC does not use `127.0.0.1`, because the test harness
    /// reserves its port number by binding a UDP socket on that address.
    pub fn address(&self) -> String {
        format!("127.0.0.88:{}", self.port.number())
    }

    fn path(&self, name: &str) -> String {
        self.home.path().join(name).display().to_string()
    }

    /// Returns a new, unique path in the KDC's temporary directory.
    pub fn unique_path(&self, name: &str) -> String {
        self.files.update(|files| files + 1);
        self.path(&format!("{}-{name}", self.files.get()))
    }

    pub fn write(&self, name: &str, text: &str) -> String {
        let path = self.unique_path(name);
        fs::write(&path, text).expect("write the file");
        path
    }

    /// Writes a `krb5.conf` that maps `localhost` to `realm`, and returns its path. The lines in
    /// `extra_settings` are added after the default settings.
    pub fn write_krb5_conf(&self, realm: &str, extra_settings: &str) -> String {
        let uses_dns = self.uses_dns;
        let realms = ALL_REALMS.map(|realm| {
            if uses_dns {
                String::new()
            } else {
                format!("{realm} = {{\nkdc = {}\n}}\n", self.address())
            }
        });
        let text = format!(
            "[libdefaults]\ndefault_realm = {realm}\ndns_lookup_kdc = {uses_dns}\ndns_lookup_realm = false\n\
             dns_uri_lookup = false\ndns_canonicalize_hostname = false\nrdns = false\n\
             qualify_shortname = \"\"\nkdc_timesync = 0\n{extra_settings}\n\
             [realms]\n{}[domain_realm]\nlocalhost = {realm}\n",
            realms.concat()
        );
        self.write("krb5.conf", &text)
    }

    pub fn library_path(&self, name: &str) -> String {
        format!(
            "{}/usr/lib/{}-linux-gnu/{name}",
            self.root.display(),
            std::env::consts::ARCH
        )
    }

    /// Sets a command's environment so that it uses the MIT Kerberos libraries and this KDC.
    pub fn configure_command(&self, command: &mut Command) {
        let basic = format!(
            "{}/lib/{}-linux-gnu",
            self.root.display(),
            std::env::consts::ARCH
        );
        command.env(
            "LD_LIBRARY_PATH",
            format!("{}:{basic}", self.library_path("")),
        );
        command.env("KRB5_CONFIG", self.path("krb5.conf"));
        command.env("KRB5_KDC_PROFILE", self.path("kdc.conf"));
        command
            .env("KRB5CCNAME", self.path("no-tickets"))
            .stdin(Stdio::null());
    }

    /// Runs `command` with a fake clock. `clock` is a time specification in libfaketime syntax.
    pub fn set_clock(&self, command: &mut Command, clock: &str) {
        command.env(
            "LD_PRELOAD",
            self.library_path("faketime/libfaketimeMT.so.1"),
        );
        command
            .env("FAKETIME", clock)
            .env("FAKETIME_DONT_FAKE_MONOTONIC", "1");
        command.env("FAKETIME_FORCE_MONOTONIC_FIX", "0");
    }

    fn tool_command(&self, name: &str) -> Command {
        let mut command = Command::new(self.root.join("usr").join(name));
        self.configure_command(&mut command);
        command
    }

    /// Runs a `kadmin` command in the given realm.
    pub fn run_kadmin(&self, realm: &str, args: &[&str]) {
        assert_succeeds(
            self.tool_command("sbin/kadmin.local")
                .args(["-r", realm, "-p", "admin"])
                .args(args),
        );
    }

    /// Adds a principal and creates its keytab. User principals require preauthentication and
    /// service principals do not, so that both login flows are tested.
    pub fn add_principal(&self, principal: &str) {
        let (_, realm) = principal.split_once('@').expect("a whole name");
        let sign = if principal.contains('/') { '-' } else { '+' };
        self.run_kadmin(
            realm,
            &[
                "addprinc",
                "-nokey",
                &format!("{sign}requires_preauth"),
                principal,
            ],
        );
        self.run_kadmin(
            realm,
            &["ktadd", "-k", &self.keytab_path(principal), principal],
        );
    }

    /// Adds the principal [`CAROL_PRINCIPAL`], and a cross-realm trust for its realm.
    pub fn add_cross_realm_principal(&self) {
        self.add_cross_realm_trust(HOME_REALM, TRUSTED_REALM);
        self.add_principal(CAROL_PRINCIPAL);
    }

    /// Adds a cross-realm trust, so that `realm` accepts Kerberos tickets from the realm `trusted`.
    pub fn add_cross_realm_trust(&self, realm: &str, trusted: &str) {
        let principal = format!("krbtgt/{realm}@{trusted}");
        for realm in [realm, trusted] {
            self.run_kadmin(realm, &["addprinc", "-pw", "trust", &principal]);
        }
    }

    pub fn keytab_path(&self, principal: &str) -> String {
        self.path(&format!("{}.keytab", principal.replace('/', "_")))
    }

    /// Generates a new key of encryption type `encryption_type` for a principal, and returns the path of a new
    /// keytab that contains it.
    pub fn generate_key(&self, principal: &str, encryption_type: &str) -> String {
        let keytab = self.unique_path("keytab");
        self.run_kadmin(
            HOME_REALM,
            &[
                "ktadd",
                "-e",
                &format!("{encryption_type}:normal"),
                "-k",
                &keytab,
                principal,
            ],
        );
        keytab
    }

    /// Generates a new key for a principal like [`Self::generate_key`], but overwrites the existing
    /// keytab instead of creating a new one.
    pub fn replace_key(&self, principal: &str, encryption_type: &str) {
        fs::rename(
            self.generate_key(principal, encryption_type),
            self.keytab_path(principal),
        )
        .expect("rename the file");
    }

    /// Runs `kinit` for `principal`, and returns the path of the new ticket cache.
    pub fn create_ticket_cache(&self, principal: &str) -> String {
        self.run_kinit(self.tool_command("bin/kinit"), principal)
    }

    fn run_kinit(&self, mut kinit: Command, principal: &str) -> String {
        let cache = self.unique_path("tickets");
        assert_succeeds(kinit.args([
            "-k",
            "-t",
            &self.keytab_path(principal),
            "-c",
            &cache,
            principal,
        ]));
        cache
    }

    /// Creates a ticket cache whose ticket expired an hour ago. Returns its path and the expiry
    /// time.
    pub fn create_expired_cache(&self, principal: &str) -> (String, u32) {
        let now = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .expect("after 1970");
        let end = u32::try_from(now.as_secs() - 3600).expect("the value is in range");
        let mut kinit = self.tool_command("bin/kinit");
        self.set_clock(&mut kinit, &(end - 600).to_string());
        kinit
            .env("FAKETIME_FMT", "%s")
            .env("TZ", "UTC")
            .args(["-l", "600s"]);
        (self.run_kinit(kinit, principal), end)
    }

    /// Creates a Kerberos ticket cache with expired tickets, like [`Self::create_expired_cache`].
    /// The expiry time recorded in the cache is moved forward, so that clients still send the
    /// expired tickets.
    pub fn create_expired_cache_with_forged_end_time(&self, principal: &str) -> String {
        let (cache, end) = self.create_expired_cache(principal);
        let postpone = || {
            let mut bytes = fs::read(&cache).expect("read the file");
            let at = bytes
                .windows(4)
                .position(|field| field == end.to_be_bytes());
            bytes[at.expect("the end of a ticket")..][..4]
                .copy_from_slice(&(end + 36_000).to_be_bytes());
            fs::write(&cache, bytes).expect("write the file");
        };
        postpone();
        assert_succeeds(
            self.tool_command("bin/kvno")
                .args(["-c", &cache, SERVICE_PRINCIPAL]),
        );
        postpone();
        cache
    }
}
