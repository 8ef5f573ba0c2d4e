//! What an operator can say about the habits of another store, and the text in which that is stored.

/// The defaults suit MinIO.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct RemoteOptions {
    /// Buckets are addressed as `BUCKET.HOST` rather than by path.
    pub virtual_hosts: bool,
    /// The store has no tags, so objects are written without theirs.
    pub no_tags: bool,
    /// The URL of the HTTP proxy that all requests pass.
    pub proxy: Option<String>,
}

impl RemoteOptions {
    /// One word for each option that is set, each followed by a space.
    #[must_use]
    pub fn encode(&self) -> String {
        let Self {
            virtual_hosts,
            no_tags,
            proxy,
        } = self;
        let flags = [("virtual-hosts ", virtual_hosts), ("no-tags ", no_tags)];
        let mut words = String::from_iter(flags.into_iter().filter_map(|(word, is_set)| is_set.then_some(word)));
        words.extend(proxy.iter().map(|url| format!("proxy={url} ")));
        words
    }

    /// `None` if a word is unknown, because ignoring it could send requests elsewhere.
    #[must_use]
    pub fn decode(words: &str) -> Option<Self> {
        let mut options = Self::default();
        for word in words.split_whitespace() {
            match word {
                "virtual-hosts" => options.virtual_hosts = true,
                "no-tags" => options.no_tags = true,
                _ => options.proxy = Some(word.strip_prefix("proxy=")?.to_owned()),
            }
        }
        Some(options)
    }
}
