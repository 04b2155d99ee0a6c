//! `status`: asks all nodes, and judges the deployment as the status page does.

mod output;
mod report;
mod survey;

use crate::connection::NodeOptions;
use crate::error::ToolError;
use redoubt_status::HealthLevel;
use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;
use survey::DeploymentSurvey;

/// Options of `status`.
#[derive(Debug, clap::Args)]
pub(crate) struct StatusOptions {
    /// Print JSON instead of a table
    #[arg(long)]
    json: bool,
    /// Also write the statistics and settings of all nodes to a new file, for a bug report; - prints them instead
    #[arg(long, value_name = "FILE")]
    report: Option<PathBuf>,
    #[command(flatten)]
    node: NodeOptions,
}

pub(crate) fn run(options: &StatusOptions) -> Result<ExitCode, ToolError> {
    let survey = DeploymentSurvey::take(&options.node, options.report.is_some())?;
    let mut shown = if options.json { format!("{:#}", output::json(&survey)) } else { output::text(&survey) };
    match &options.report {
        Some(path) if path.as_os_str() == "-" => shown = report::text(survey.clone()),
        Some(path) => {
            let written = std::fs::File::create_new(path)
                .and_then(|mut file| writeln!(file, "{}", report::text(survey.clone())));
            written.map_err(|error| ToolError::File(path.clone(), error))?;
        }
        None => {}
    }
    // The exit code counts even if the reader has gone.
    let _ = writeln!(std::io::stdout(), "{shown}");
    Ok(match survey.findings()[0].0 {
        HealthLevel::Good => ExitCode::SUCCESS,
        HealthLevel::Bad => ExitCode::FAILURE,
        HealthLevel::Warning => ExitCode::from(2),
    })
}
