//! Finds the mistakes in a configuration that its parser must tolerate, because release 0.2.0 has
//! stored them. Only a mistake that destroys data is refused. The others get a warning.
//!
//! **Invariant**: a stored mistake keeps its meaning, and never blocks a change of another rule.

use super::ConfigurationKind;
use crate::configuration::{cors, lifecycle};
use crate::encoding::xml;
use crate::error::{S3Error, S3Result};

impl ConfigurationKind {
    /// Refuses a valid document if it has a mistake that the stored document does not have.
    pub fn refuse_new_mistakes(&self, document: &str, stored: Option<&str>) -> S3Result<()> {
        let known = stored.map(|stored| self.mistakes(stored)).unwrap_or_default();
        let new = self
            .mistakes(document)
            .into_iter()
            .find(|mistake| !known.contains(mistake));
        new.map_or(Ok(()), Err)
    }

    /// Returns warnings about the parts of a stored document that probably do not do what its author meant.
    pub fn warnings(&self, stored: &str) -> Vec<String> {
        match xml::parse(stored.as_bytes(), self.root) {
            Ok(mut root) if self.name == cors::CORS.name => cors::unmatchable_origins(&mut root),
            Ok(root) if self.name == lifecycle::LIFECYCLE.name => lifecycle::warnings(&root),
            _ => Vec::new(),
        }
    }

    fn mistakes(&self, document: &str) -> Vec<S3Error> {
        if self.name != lifecycle::LIFECYCLE.name {
            return Vec::new();
        }
        let root = xml::parse(document.as_bytes(), self.root);
        root.map(|root| lifecycle::mistakes(&root)).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::configuration::cors::CORS;
    use crate::configuration::lifecycle::LIFECYCLE;

    #[test]
    fn only_a_new_mistake_that_destroys_data_is_refused() {
        let (days, markers) = (json!({"Days": 1}), json!({"ExpiredObjectDeleteMarker": true}));
        let (tag, empty) = (json!({"Key": "a", "Value": "b"}), json!({"And": {}}));
        let keeping = |count: u32| json!({"NoncurrentDays": 1, "NewerNoncurrentVersions": count});
        for (mut rule, is_refused, warnings) in [
            (json!({"Filter": empty, "Expiration": days}), true, 1),
            (json!({"Filter": {"And": {"Tags": []}}, "Expiration": days}), true, 1),
            (
                json!({"Filter": empty, "NoncurrentVersionExpiration": keeping(1)}),
                true,
                1,
            ),
            (json!({"Filter": empty, "Expiration": markers}), false, 0),
            (json!({"Filter": {"Tag": tag}, "Expiration": markers}), false, 1),
            (
                json!({"Filter": {"And": {"Prefix": "a", "Tags": [tag]}}, "Expiration": markers}),
                false,
                1,
            ),
            (
                json!({"Filter": {"ObjectSizeLessThan": 9}, "Expiration": markers}),
                false,
                1,
            ),
            (json!({"Filter": {"Prefix": "a"}, "Expiration": markers}), false, 0),
            (json!({"Filter": {}, "Expiration": days}), false, 0),
            (
                json!({"Prefix": "a", "NoncurrentVersionExpiration": keeping(0)}),
                false,
                0,
            ),
            (
                json!({"Filter": {}, "NoncurrentVersionExpiration": keeping(101)}),
                false,
                0,
            ),
            (
                json!({"Filter": {}, "NoncurrentVersionExpiration": keeping(1_000)}),
                false,
                1,
            ),
        ] {
            rule["Status"] = json!("Enabled");
            let kind = LIFECYCLE;
            let document = kind.document_of(&json!([rule]).to_string()).unwrap();
            assert_eq!(kind.refuse_new_mistakes(&document, None).is_err(), is_refused, "{rule}");
            assert_eq!(kind.warnings(&document).len(), warnings, "{rule}");
            assert!(kind.parse(&document).is_ok() && kind.refuse_new_mistakes(&document, Some(&document)).is_ok());
        }
    }

    #[test]
    fn an_origin_is_stored_as_browsers_send_it_or_gets_a_warning() {
        for (given, stored, warnings) in [
            ("https://app.example.org/", "https://app.example.org", 0),
            ("HTTPS://App.example.org:443", "https://app.example.org", 0),
            ("http://localhost:8080", "http://localhost:8080", 0),
            ("*.example.org", "*.example.org", 0),
            ("null", "null", 0),
            ("app.example.org", "app.example.org", 1),
            ("https://app.example.org/shop", "https://app.example.org/shop", 1),
            ("https://app.example.org/*", "https://app.example.org/*", 1),
        ] {
            let rules = json!([{"AllowedOrigins": [given], "AllowedMethods": ["GET"]}]);
            let document = CORS.document_of(&rules.to_string()).unwrap();
            let shown = CORS.json_of(&document).unwrap();
            assert_eq!(shown["CORSRules"][0]["AllowedOrigins"][0], stored);
            assert_eq!(CORS.warnings(&document).len(), warnings, "{given}");
            let printed = json!({"status": "success", "public": false, "configuration": shown});
            assert_eq!(CORS.document_of(&printed.to_string()), Ok(document));
        }
    }
}
