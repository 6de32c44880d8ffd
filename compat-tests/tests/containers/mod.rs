//! The container images and the Helm chart.

pub(crate) mod chart;
pub(crate) mod images;
