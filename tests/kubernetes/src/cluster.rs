//! The Kubernetes cluster of a run: one that `cluster.sh` starts, or the user's. Builds images and gives them to its nodes.

use anyhow::{Context, Result, ensure};
use redoubt_tests::manual::root;
use redoubt_tests::process::{ChildGuard, printed};
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Mutex;

/// The options that say where the scenarios run, and with which programs.
#[derive(Debug, clap::Args)]
pub(crate) struct KubeOptions {
    /// The server program.
    #[arg(long, value_parser = |path: &str| std::path::absolute(path))]
    pub(crate) server: PathBuf,
    /// A folder with `redoubt-server` and `deploy/helm` of the released version.
    #[arg(long, value_parser = |path: &str| std::path::absolute(path))]
    pub(crate) released: Option<PathBuf>,
    /// The cluster to use instead of starting one.
    #[arg(long, value_parser = |path: &str| std::path::absolute(path))]
    pub(crate) kubeconfig: Option<PathBuf>,
    /// The shell command that gives the nodes of that cluster an image. The path of its archive is appended.
    #[arg(long)]
    pub(crate) load: Option<String>,
}

/// A running cluster. One of its own ends on drop.
pub(crate) struct KubeCluster {
    pub(crate) options: KubeOptions,
    pub(crate) logs: PathBuf,
    folder: PathBuf,
    own: Option<ChildGuard>,
    loaded: Mutex<BTreeSet<String>>,
    /// Two runs would share the folder, and the store of images.
    _lock: File,
}

/// Runs a command, and returns its standard output.
pub(crate) fn output(command: &mut Command) -> Result<String> {
    let output = command.output().with_context(|| format!("{command:?}"))?;
    ensure!(output.status.success(), "{command:?}: {}", printed(&output));
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

fn script(action: &str, folder: &Path) -> Command {
    let mut command = Command::new(root().join("tests/kubernetes/cluster.sh"));
    command.arg(action).arg(folder.join("cluster"));
    command
}

impl KubeCluster {
    pub(crate) fn open(options: KubeOptions) -> Result<KubeCluster> {
        let folder = root().join("target/kubernetes");
        fs::create_dir_all(&folder)?;
        let (folder, lock) = (folder.canonicalize()?, File::create(folder.join("lock"))?);
        lock.lock()?;
        let logs = folder.join("logs");
        let _ = fs::remove_dir_all(&logs);
        fs::create_dir(&logs)?;
        let mut cluster =
            KubeCluster { options, logs, folder, own: None, loaded: Mutex::default(), _lock: lock };
        if cluster.options.kubeconfig.is_some() {
            ensure!(
                cluster.options.load.is_some(),
                "--kubeconfig needs --load, such as 'kind load image-archive'"
            );
        } else {
            output(&mut script("prepare", &cluster.folder))
                .context("use another cluster with --kubeconfig")?;
            let log = File::create(cluster.logs.join("node.log"))?;
            cluster.own = Some(ChildGuard::start(script("serve", &cluster.folder).stderr(log)));
            output(&mut script("wait", &cluster.folder))?;
        }
        cluster.load("redoubt:test", &cluster.options.server)?;
        cluster.load("client:test", &std::env::current_exe()?)?;
        Ok(cluster)
    }

    /// Returns the command for kubectl or Helm. Neither ever gets the user's current context.
    pub(crate) fn command(&self, program: &str) -> Command {
        let mut command = match &self.options.kubeconfig {
            Some(path) => {
                let mut command = Command::new("env");
                command.env("KUBECONFIG", path).env_remove("HELM_KUBECONTEXT");
                command
            }
            None => script("run", &self.folder),
        };
        command.arg(program).stdin(Stdio::null());
        command
    }

    /// Returns an action of `cluster.sh`. Faults are never aimed at a cluster of the user's.
    pub(crate) fn on_node(&self, action: &str) -> Result<Command> {
        ensure!(self.own.is_some(), "this needs the tests' own cluster");
        Ok(script(action, &self.folder))
    }

    /// Returns the file with the range of the pods' addresses.
    pub(crate) fn network_file(&self) -> PathBuf {
        self.folder.join("cluster/cni/pods.conflist")
    }

    /// Builds the server's image with this program in it, and gives it to the nodes under a name.
    pub(crate) fn load(&self, name: &str, program: &Path) -> Result<()> {
        let mut loaded = self.loaded.lock().expect("building does not panic");
        if !loaded.insert(name.to_owned()) {
            return Ok(());
        }
        let archive = self.folder.join("image.tar");
        let _ = fs::remove_file(&archive);
        let mut build = Command::new(root().join("docker/build-local.sh"));
        output(build.arg(program).env("ARCHIVE", format!("{}:{name}", archive.display())))?;
        match &self.options.load {
            Some(load) => output(Command::new("sh").args(["-c", &format!("{load} \"$0\"")]).arg(&archive))?,
            None => output(script("load", &self.folder).arg(&archive))?,
        };
        Ok(fs::remove_file(archive)?)
    }
}

impl Drop for KubeCluster {
    fn drop(&mut self) {
        if self.own.take().is_some()
            && let Err(error) = output(&mut script("clean", &self.folder))
        {
            eprintln!("{error:#}");
        }
    }
}
