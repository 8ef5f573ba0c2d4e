//! Access keys and temporary keys that the server has handed out, and requests that are signed with them.

use http::request::Parts;
use serde_json::Value;

use crate::client::{Reply, exchange};
use crate::server::Server;
use crate::sign::{Call, call};

pub struct Key {
    pub id: String,
    pub secret: String,
    pub token: Option<String>,
}

impl Key {
    pub fn new(id: &str, secret: &str) -> Self {
        Self {
            id: id.into(),
            secret: secret.into(),
            token: None,
        }
    }

    /// The key in an answer to `POST /v1/keys`.
    pub fn of(created: &Value) -> Self {
        let [id, secret] = ["access_key_id", "secret_access_key"].map(|name| created[name].as_str().unwrap());
        Self::new(id, secret)
    }

    fn signing(&self, mut call: Call) -> Call {
        (call.key, call.secret) = (self.id.clone(), self.secret.clone());
        match &self.token {
            Some(token) => call.header("x-amz-security-token", token),
            None => call,
        }
    }

    /// Sends a call to the port that serves its path.
    pub fn send(&self, server: &Server, call: Call) -> Reply {
        let port = if call.path.starts_with("/v1/") {
            server.rest
        } else {
            server.s3
        };
        exchange(port, &self.signing(call).bytes())
    }

    /// Sends a REST request, which has no body for `null`. The path may end in one query parameter.
    pub fn rest(&self, server: &Server, method: &'static str, path: &str, body: &Value) -> Reply {
        let body = if body.is_null() {
            String::new()
        } else {
            body.to_string()
        };
        let (path, query) = path.split_once('?').unwrap_or((path, ""));
        let mut call = call(method, &format!("/v1/{path}")).body(body);
        if let Some((name, value)) = query.split_once('=') {
            call = call.query(name, value);
        }
        self.send(server, call)
    }

    /// The head of a signed request, for tests that call the `Authenticator` without a socket.
    pub fn signed_head(&self) -> Parts {
        let path = "/v1/buckets";
        let head = String::from_utf8(self.signing(call("GET", path)).parts().0).unwrap();
        let mut request = http::Request::get(path);
        for (name, value) in head.lines().filter_map(|line| line.split_once(": ")) {
            request = request.header(name, value);
        }
        request.body(()).unwrap().into_parts().0
    }

    /// Sends this form to STS.
    pub fn try_temporary(&self, server: &Server, form: &str) -> Result<Self, Reply> {
        let ask = Call {
            service: "sts",
            ..call("POST", "/").body(form)
        };
        let reply = self.send(server, ask.header("content-type", "application/x-www-form-urlencoded"));
        match ["AccessKeyId", "SecretAccessKey", "SessionToken"].map(|name| reply.element(name)) {
            [Some(id), Some(secret), token] => Ok(Self { id, secret, token }),
            _ => Err(reply),
        }
    }

    #[track_caller]
    pub fn temporary(&self, server: &Server, form: &str) -> Self {
        match self.try_temporary(server, form) {
            Ok(key) => key,
            Err(refusal) => panic!("{}", refusal.text()),
        }
    }
}
