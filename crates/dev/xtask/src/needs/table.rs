//! Everything that the tests need beside Rust, and where it comes from.

use super::languages::ClientLanguage;

/// A folder below `target/` with programs or libraries that tests need.
pub(super) struct Need {
    pub(super) folder: &'static str,
    pub(super) source: NeedSource,
    /// The programs, variables and reference servers that it provides, by the names under which tests require them.
    pub(super) provides: &'static [&'static str],
}

/// The origin of a need, with its packages.
pub(super) enum NeedSource {
    /// Packages of this release of Debian, unpacked with their libraries.
    Debian(&'static str, &'static [&'static str]),
    /// The same for a language and its client libraries.
    Language(ClientLanguage, &'static str, &'static [&'static str]),
    /// An environment of conda-forge's packages.
    Conda(&'static [&'static str]),
    /// A virtual environment with packages of PyPI.
    Python(&'static [&'static str]),
    /// The same, with the source of the first package, which has that package's own tests.
    PythonWithSource(&'static [&'static str]),
    /// Packages of npm.
    Npm(&'static [&'static str]),
    /// Redis with its modules.
    Modules,
    /// The server of this commit of Redoubt.
    Commit(&'static str),
}

/// Programs that do not work from a folder of their own, each with its Debian package. Only root installs them.
pub(super) const SYSTEM_PACKAGES: [(&str, &str); 10] = [
    ("buildah", "buildah"),
    ("chromium", "chromium"),
    ("docker-compose", "docker-compose"),
    ("git", "git"),
    ("ip", "iproute2"),
    ("mkfs.ext4", "e2fsprogs"),
    ("openssl", "openssl"),
    ("python3", "python3-venv"),
    ("readelf", "binutils"),
    ("xz", "xz-utils"),
];

const REDIS: &[&str] = &["redis-server", "redis-tools"];

/// The reference servers.
pub(super) const PEERS: &[Need] = &[
    Need {
        folder: "peers/redis7",
        source: NeedSource::Debian("bookworm", REDIS),
        provides: &[
            "redis7",
            "redis-server",
            "redis-cli",
            "redis-benchmark",
            "redis-check-rdb",
            "redis-check-aof",
        ],
    },
    Need { folder: "peers/redis6", source: NeedSource::Debian("bullseye", REDIS), provides: &["redis6"] },
    Need { folder: "peers/redis8", source: NeedSource::Debian("sid", REDIS), provides: &["redis8"] },
    Need {
        folder: "peers/valkey9",
        source: NeedSource::Debian("sid", &["valkey-server", "valkey-tools"]),
        provides: &["valkey9"],
    },
    Need {
        folder: "peers/redis8.8",
        source: NeedSource::Conda(&["redis-server=8.8.0"]),
        provides: &["redis8.8"],
    },
    Need { folder: "peers/redis8-modules", source: NeedSource::Modules, provides: &["redis8-modules"] },
];

/// The clients and job queues of Python and JavaScript, with the linters and type checkers of these languages.
pub(super) const LIBRARIES: &[Need] = &[
    Need {
        folder: "tools/python",
        source: NeedSource::Python(&[
            "redis==8.1.0",
            "valkey==6.2.0",
            "valkey-glide==2.7.0",
            "rq==3.1.0",
            "celery[redis]==5.7.0",
            "django==5.2.20",
            "django-redis==7.0.0",
            "pytest==9.2.0",
            "kubernetes-validate==1.37.0",
            "PyYAML",
            "mypy==2.5.0",
            "ruff==0.17.8",
        ]),
        provides: &["REDOUBT_PYTHON"],
    },
    Need {
        folder: "tools/node",
        source: NeedSource::Npm(&[
            "ioredis@6.2.0",
            "redis@6.4.0",
            "bullmq@6.9.14",
            "socket.io@4.8",
            "socket.io-client@4.8",
            "@socket.io/redis-adapter@8.3",
            "typescript@7.1.2",
            "@types/node@26",
            "eslint@10",
            "@eslint/js@10",
            "globals@17",
        ]),
        provides: &["REDOUBT_NODE", "REDOUBT_NODE_MODULES", "npm"],
    },
];

/// A Kubernetes of one node, which only root can run.
pub(super) const KUBERNETES: &[Need] = &[
    Need {
        folder: "tools/kubernetes",
        source: NeedSource::Conda(&[
            "kubernetes-server=1.34",
            "kubernetes-node=1.34",
            "kubernetes-client=1.34",
            "etcd",
            "coredns",
        ]),
        provides: &["kubelet", "kubectl"],
    },
    Need {
        folder: "tools/containerd",
        source: NeedSource::Debian(
            "bookworm",
            &["containerd", "runc", "containernetworking-plugins", "nftables", "busybox-static"],
        ),
        provides: &["nft"],
    },
];

/// The released version. It must form one deployment with this one.
const RELEASED_COMMIT: &str = "93318ed2";

/// Its sources and its server.
pub(super) const RELEASED: Need = Need {
    folder: "tools/released",
    source: NeedSource::Commit(RELEASED_COMMIT),
    provides: &["REDOUBT_RELEASED"],
};

/// The needs that only the soak asks for.
pub(super) const SOAK_NEEDS: &[Need] = &[
    // llama-index needs an older redisvl than the frameworks above.
    Need {
        folder: "tools/retrieval",
        source: NeedSource::Python(&[
            "llama-index-vector-stores-redis==0.9.0",
            "onnxruntime==1.32.0",
            "tokenizers==1.0.0",
            "huggingface_hub==2.8.0",
        ]),
        provides: &["REDOUBT_RETRIEVAL_PYTHON"],
    },
];

/// All other needs.
pub(super) const TOOLS: &[Need] = &[
    Need {
        folder: "tools/debian",
        source: NeedSource::Debian(
            "bookworm",
            &["haproxy", "prometheus", "prometheus-redis-exporter", "shellcheck"],
        ),
        provides: &["haproxy", "prometheus", "promtool", "prometheus-redis-exporter", "shellcheck"],
    },
    // Only sid has go-redis 9. Most of what its package depends on is for its extras, so the list names what the client imports.
    Need {
        folder: "tools/go",
        source: NeedSource::Language(
            ClientLanguage::Go,
            "sid",
            &[
                "golang-go",
                "golang-github-redis-go-redis-dev",
                "golang-github-cespare-xxhash-v2-dev",
                "golang-github-dgryski-go-rendezvous-dev",
            ],
        ),
        provides: &["REDOUBT_GO"],
    },
    Need {
        folder: "tools/php",
        source: NeedSource::Language(
            ClientLanguage::Php,
            "trixie",
            &["php8.4-cli", "php8.4-redis", "php8.4-igbinary", "php-predis"],
        ),
        provides: &["REDOUBT_PHP"],
    },
    Need {
        folder: "tools/ruby",
        source: NeedSource::Language(
            ClientLanguage::Ruby,
            "trixie",
            &[
                "ruby3.3",
                "ruby-redis",
                "ruby-redis-client",
                "ruby-connection-pool",
                "ruby-concurrent",
                "ruby-sidekiq",
            ],
        ),
        provides: &["REDOUBT_RUBY"],
    },
    Need {
        folder: "tools/conda",
        source: NeedSource::Conda(&["kubernetes-helm=3.19.0", "cargo-deny=0.19.0", "rclone", "mdbook=0.5.2"]),
        provides: &["helm", "cargo-deny", "rclone", "mdbook"],
    },
    Need {
        folder: "tools/redis-py",
        source: NeedSource::PythonWithSource(&[
            "redis==8.2.1",
            "ujson==6.1.0",
            "pytest==9.2.0",
            "pytest-asyncio",
            "numpy",
            "mock",
            "xxhash",
            "hatchling",
            "packaging",
        ]),
        provides: &["REDOUBT_REDIS_PY_PYTHON", "REDOUBT_REDIS_PY"],
    },
    Need {
        folder: "tools/frameworks",
        source: NeedSource::Python(&[
            "redisvl==0.30.0",
            "langgraph==1.3.7",
            "langgraph-checkpoint-redis==0.5.2",
            "langchain-redis==0.2.6",
            "redis-om==1.2.0",
        ]),
        provides: &["REDOUBT_FRAMEWORKS_PYTHON"],
    },
    RELEASED,
];
