//! The causes that `/readyz` reports.

use dunlin_registry::RegistryExt as _;

use super::*;

#[tokio::test]
#[ignore = "real time: runs alone"]
async fn readiness_of_a_node_on_a_copied_database_names_the_copy() {
    let (port, registry, copy) = (Port::new(loopback()).await, MemoryRegistry::new(), MemoryRegistry::new());
    let config = |name: &str, registry: MemoryRegistry| {
        let mut config = ClusterConfig::new(name, "127.0.0.1:0").registry(registry);
        config.timing.lease_ttl = 3 * PATIENCE;
        config
    };
    let app = App::for_tests().route("Echo.ping", |Raw(body): Raw| async move { Ok(Raw(body)) });
    let app = app.cluster(config("production", registry.clone()));
    let _production = app.listen("127.0.0.1:0").start().await.unwrap();
    for entry in registry.range(KeyRange::all(), 0, Consistency::Linearizable).await.unwrap().0.entries {
        copy.put(entry.key, entry.value, 0).await.unwrap();
    }
    let app = App::for_tests().cluster(config("staging", copy));
    let staging = Arc::new(app.listen("127.0.0.1:0").start().await.unwrap());
    port.admin.watch("staging", &staging);
    let deadline = tokio::time::Instant::now() + PATIENCE;
    loop {
        let (status, text) = port.get("/readyz").await;
        if status == 503 && text.contains("a dump or a branch of its database") {
            break;
        }
        assert!(tokio::time::Instant::now() < deadline, "{status}: {text}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}
