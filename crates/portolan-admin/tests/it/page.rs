use http::header;

use crate::bed::{Bed, text};

#[tokio::test]
async fn the_page_loads_only_its_own_files() {
    let bed = Bed::new();
    let page = bed.get("/").await;
    let policy = page.headers()[header::CONTENT_SECURITY_POLICY]
        .to_str()
        .unwrap();
    assert!(policy.starts_with("default-src 'none'"), "{policy}");
    let page = text(page).await;
    for file in ["page/page.css", "page/main.js"] {
        assert!(page.contains(file), "{file}");
        let file = bed.get(&format!("/{file}")).await;
        assert!(file.status().is_success());
        assert!(file.headers().contains_key(header::CONTENT_SECURITY_POLICY));
    }
    assert!(
        !page.contains("=\"http"),
        "the policy forbids other servers"
    );
}

#[tokio::test]
async fn the_relative_paths_of_a_nested_page_lead_to_its_files() {
    let mut bed = Bed::new();
    bed.routes = axum::Router::new().nest("/fleet/", bed.routes);
    for path in ["/fleet/", "/fleet/page/main.js", "/fleet/api/v1/fleet"] {
        assert!(bed.get(path).await.status().is_success(), "{path}");
    }
}
