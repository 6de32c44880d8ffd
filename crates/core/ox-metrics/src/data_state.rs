//! The recovery state and cluster ID. Only Prometheus gets them while a member is not serving.

use ox_zab::DataStateReport;

use crate::exposition::ExpositionWriter;

/// Returns the recovery state of the data directory and the cluster ID as fields of the
/// AdminServer's `monitor` response.
pub fn monitor_fields(data: &DataStateReport) -> [(&'static str, String); 3] {
    [
        ("data_state", data.state.to_owned()),
        ("data_state_reason", data.reason.to_owned()),
        ("cluster_id", data.cluster.to_string()),
    ]
}

/// Formats the recovery state and cluster ID as the final lines of the `mntr` response.
pub fn format_mntr_lines(data: &DataStateReport) -> String {
    let lines = monitor_fields(data).map(|(key, value)| format!("zk_{key}\t{value}\n"));
    lines.concat()
}

/// Writes the recovery state of the data directory and the cluster ID as Prometheus metrics.
///
/// `quarantined` is the number of entries in the quarantine directory that an operator must delete
/// manually. It is `None` if that directory cannot be listed.
pub(crate) fn write_data_state_metrics(
    out: &mut ExpositionWriter,
    data: &DataStateReport,
    quarantined: Option<usize>,
) {
    let name = "zk_ext_data_state";
    let help = "Always 1; the labels give the recovery state and cluster ID.";
    out.write_header(name, "gauge", help);
    let cluster = data.cluster.to_string();
    let labels = [
        ("state", data.state),
        ("reason", data.reason),
        ("cluster_id", &cluster),
    ];
    out.write_sample(name, &labels, 1.0);
    let name = "zk_ext_quarantine_entries";
    let help = "Quarantine entries that are kept until an operator deletes them.";
    out.write_header(name, "gauge", help);
    if let Some(count) = quarantined {
        out.write_sample(name, &[], count as f64);
    }
}
