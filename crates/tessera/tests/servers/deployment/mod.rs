//! The ways to deploy Tessera: packages, the image and the Helm chart.

mod chart;
mod chart_secrets;
mod guarantees;
pub(crate) mod image;
mod packaging;
