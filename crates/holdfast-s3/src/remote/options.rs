//! The options with which an operator adapts requests to another store, and their stored text form.

/// The options for talking to another S3 store. The defaults suit MinIO.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct RemoteOptions {
    /// Whether buckets are addressed as `BUCKET.HOST` rather than by path.
    pub virtual_hosts: bool,
    /// Whether the store lacks support for tags, so that objects are written without theirs.
    pub no_tags: bool,
    /// The URL of the HTTP proxy through which all requests to the store go.
    pub proxy: Option<String>,
}

impl RemoteOptions {
    /// Encodes the options for storage: one word for each option that is set, each followed by a space.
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

    /// Decodes stored options. Returns `None` if a word is unknown, because ignoring it could send requests elsewhere.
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
