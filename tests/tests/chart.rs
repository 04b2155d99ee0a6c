//! The Helm chart: installed by Helm itself into a stand-in for Kubernetes, and its settings read by the server.

use redoubt_tests::certificates::TestCertificates;
use redoubt_tests::data::TestDir;
use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::manual::{blocks, pages, root};
use redoubt_tests::needs;
use redoubt_tests::process::printed;
use redoubt_tests::scripts::python;
use redoubt_tests::server::our_program;
use std::process::Command;

/// Returns the command for a script whose first arguments are Helm and the chart.
fn with_helm(script: &str) -> Option<Command> {
    let mut command = python(script)?;
    command.arg(needs::program("helm")?).arg(root().join("deploy/helm/redoubt"));
    Some(command)
}

#[test]
fn the_chart_makes_what_kubernetes_and_the_server_understand() {
    let Some(mut install) = with_helm("chart.py") else { return };
    // The values that the manual shows are good, too. Those of other charts begin with the name of their file.
    let is_ours = |text: &str| !text.starts_with("# ");
    let shown = pages().into_iter().flat_map(|page| blocks(&page));
    let shown = shown.filter(|block| block.language == "yaml" && is_ours(&block.text));
    let (files, Some(certificates)) = (TestDir::empty(), TestCertificates::new()) else { return };
    let mut expected = 4;
    for (number, block) in shown.enumerate() {
        let path = files.0.join(format!("{number}.yaml"));
        std::fs::write(&path, block.text).unwrap();
        install.arg(path);
        expected += 1;
    }
    let output = install.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let mut count = 0;
    for line in String::from_utf8(output.stdout).unwrap().lines() {
        let (arguments, settings) = line.split_once('\t').unwrap();
        let settings = settings.replace("\\n", "\n").replace("include /users/users.conf\n", "");
        let folder = TestDir::with("redis.conf", b"");
        let settings = settings.replace("dir /data", &format!("dir {}", folder.path()));
        let settings = settings.replace("/tls/tls.", &certificates.text("server."));
        let settings = settings.replace("/tls/ca.crt", &certificates.text("ca.crt"));
        std::fs::write(folder.0.join("redis.conf"), settings).unwrap();
        let mut check = Command::new(our_program());
        check.arg("--check-config").arg(folder.0.join("redis.conf"));
        let arguments = arguments.replace("$(POD_NAME)", "redoubt-0");
        let output = check.args(arguments.split(' ').skip(1)).output().unwrap();

        assert!(output.status.success(), "{line}\n{}", printed(&output));
        count += 1;
    }
    assert_eq!(count, expected);
}

#[test]
fn the_drain_delay_of_the_environment_replaces_only_the_default() {
    for (settings, expected) in [(&[][..], "7000"), (&[("ha-drain-delay", "20")], "20")] {
        let mut deployment = TestDeployment::new(1, settings);
        deployment.nodes[0].environment.push(("REDOUBT_DRAIN_DELAY", "7000".into()));
        deployment.nodes[0].start();
        deployment.settle();
        let reply = deployment.nodes[0].client().run("CONFIG GET ha-drain-delay");
        assert_eq!(reply.list()[1].text(), expected);
    }
}

#[test]
fn values_do_what_they_say() {
    let Some(mut render) = with_helm("chart_values.py") else { return };
    let output = render.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

#[test]
fn each_alert_fires_and_stays_silent() {
    let (Some(mut check), Some(promtool)) = (with_helm("chart_alerts.py"), needs::program("promtool")) else {
        return;
    };
    let output = check.arg(promtool).output().unwrap();
    assert!(output.status.success(), "{}", printed(&output));
}
