//! Deletes, empties, shortens and moves the contents of `version-2`.

use rand::RngExt as _;
use rand::rngs::StdRng;

use super::{Change, Subject, pick, select_file};
use crate::disks::verdicts::layout::Layout;
use crate::disks::verdicts::site::USER;

pub(super) fn damage(layout: Layout, random: &mut StdRng) -> Change {
    let [data, logs] = layout.data_dirs().map(|dir| format!("{dir}/version-2"));
    if random.random_bool(0.45) {
        let scripts = [
            format!("rm -rf {data} {logs}"),
            format!("rm -rf {data}/* {logs}/*"),
            format!("rm -r {logs}"),
            format!("rm {logs}/log.*"),
            format!("rm {data}/snapshot.*"),
            format!("truncate -c -s 0 {logs}/log.*"),
        ];
        return Change::new(Subject::Data, pick(&scripts, random));
    }
    let mut patterns = vec![
        format!("{logs}/log.*"),
        format!("{logs}/log.*"),
        format!("{data}/snapshot.*"),
        format!("{data}/oxkeeper.*"),
    ];
    if layout.is_ensemble {
        patterns.push(format!("{data}/*Epoch"));
    }
    let selection = select_file(&pick(&patterns, random), pick(&[0, 0, 0, 1, 2], random));
    let commands = [
        "rm $p",
        ": >$p",
        // In a log, these keep the header, and then part of the first records.
        "truncate -s '<16' $p",
        "truncate -s '<150' $p",
        "truncate -s $(($(stat -c %s $p) / 2)) $p",
        "truncate -s -1 $p",
    ];
    let command = pick(&commands, random);
    Change::new(Subject::Data, format!("{selection}; {command}"))
}

/// Moves a directory to a new disk while the server is running.
pub(super) fn relocate(layout: Layout, random: &mut StdRng) -> Change {
    let (key, dir) = if layout.has_log_dir && random.random() {
        ("dataLogDir", "txnlog")
    } else {
        ("dataDir", "data")
    };
    let mut preparations = vec![
        format!("cp -a {dir}/. $new"),
        format!("cp -a {dir}/. $new"),
        format!("cp -r {dir}/. $new"),
        format!("chown {USER} $new"),
    ];
    if layout.is_ensemble {
        preparations.push(format!("chown {USER} $new; cp -a data/myid $new"));
    }
    let preparation = pick(&preparations, random);
    Change::new(
        Subject::Data,
        format!("new=$(mktemp -d $PWD/disk.XXXX); {preparation}; echo {key}=$new >>conf/zoo.cfg"),
    )
}

pub(super) fn clean_up(random: &mut StdRng) -> Change {
    let first_deleted = random.random_range(2..5);
    let oldest =
        |kind| format!("ls -t */version-2/{kind}.* | tail -n +{first_deleted} | xargs rm -f");
    let scripts = [
        oldest("log"),
        oldest("snapshot"),
        "rm -f */version-2/*.lock */version-2/*.tmp conf/*.bak".to_owned(),
        "find . -type f -empty -delete".to_owned(),
    ];
    Change::new(Subject::Data, pick(&scripts, random))
}
