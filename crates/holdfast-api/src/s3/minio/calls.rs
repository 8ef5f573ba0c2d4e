//! The calls of MinIO's admin API that Holdfast serves: who may make each, what is sealed, and its handler.

use futures_util::future::BoxFuture;
use holdfast_objects::access::Caller;
use holdfast_objects::admin::own_keys::KeyOwner;
use holdfast_objects::backend::Backend;
use holdfast_s3::error::ErrorCode::AccessDenied;
use http::StatusCode;

use super::errors::MinioResult;
use super::input::{CallInput, Reply};
use super::{policies, service_accounts as accounts, settings, users};
use Sealed::{Answer, Both, Nothing, Request};

/// The maximum body of an admin call: three times the largest policy. The connection limit bounds their total.
const BODY_BYTES_MAX: usize = 64 << 10;
/// The maximum body of a change of group members. It fits tens of thousands of names, and only operators send it.
const MEMBERS_BYTES_MAX: usize = 1 << 20;
pub(super) const SET_CONFIG: &str = "set-config-kv";

type Handler = for<'a> fn(&'a CallInput<'a>) -> BoxFuture<'a, Reply>;

/// Which bodies of a call are encrypted with the client's secret.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Sealed {
    Nothing,
    Request,
    Answer,
    Both,
}

pub(super) struct AdminCall {
    pub(super) method: &'static str,
    /// The part of the call's path that follows `/minio/admin/v3/`.
    pub(super) path: &'static str,
    /// The call's name in logs and metrics.
    pub(super) name: &'static str,
    pub(super) sealed: Sealed,
    pub(super) run: Handler,
    pub(super) success: StatusCode,
    pub(super) body_bytes_max: usize,
    /// Whether a user may make this call for its own keys.
    is_for_users: bool,
}

#[rustfmt::skip]
pub(super) static CALLS: &[AdminCall] = &[
    call("PUT", "add-user", "AddUser", Request, |input| Box::pin(users::add(input))),
    call("GET", "user-info", "GetUserInfo", Nothing, |input| Box::pin(users::info(input))),
    call("GET", "list-users", "ListUsers", Answer, |input| Box::pin(users::list(input))),
    call("DELETE", "remove-user", "RemoveUser", Nothing, |input| Box::pin(users::remove(input))),
    call("PUT", "set-user-status", "SetUserStatus", Nothing, |input| Box::pin(users::set_status(input))),
    call("PUT", "update-group-members", "UpdateGroupMembers", Nothing, |input| Box::pin(users::update_members(input)))
        .with_body_of(MEMBERS_BYTES_MAX),
    call("PUT", "set-group-status", "SetGroupStatus", Nothing, |input| Box::pin(users::set_group_status(input))),
    call("GET", "group", "GetGroup", Nothing, |input| Box::pin(users::group_info(input))),
    call("GET", "groups", "ListGroups", Nothing, |input| Box::pin(users::list_groups(input))),

    call("PUT", "add-canned-policy", "AddCannedPolicy", Nothing, |input| Box::pin(policies::add(input))),
    call("GET", "info-canned-policy", "InfoCannedPolicy", Nothing, |input| Box::pin(policies::info(input))),
    call("GET", "list-canned-policies", "ListCannedPolicies", Nothing, |input| Box::pin(policies::list(input))),
    call("DELETE", "remove-canned-policy", "RemoveCannedPolicy", Nothing, |input| Box::pin(policies::remove(input))),
    call("POST", "idp/builtin/policy/attach", "AttachPolicy", Both, |input| Box::pin(policies::attach(input, true))),
    call("POST", "idp/builtin/policy/detach", "DetachPolicy", Both, |input| Box::pin(policies::attach(input, false))),
    call("PUT", "set-user-or-group-policy", "SetUserOrGroupPolicy", Nothing, |input| Box::pin(policies::set(input))),
    call("GET", "idp/builtin/policy-entities", "PolicyEntities", Answer, |input| Box::pin(policies::entities(input))),

    call("PUT", "add-service-account", "AddServiceAccount", Both, |input| Box::pin(accounts::add(input)))
        .for_users(),
    call("GET", "info-service-account", "InfoServiceAccount", Answer, |input| Box::pin(accounts::info(input)))
        .for_users(),
    call("GET", "info-access-key", "InfoAccessKey", Answer, |input| Box::pin(accounts::info(input)))
        .for_users(),
    call("GET", "list-service-accounts", "ListServiceAccounts", Answer, |input| Box::pin(accounts::list(input)))
        .for_users(),
    call("GET", "list-access-keys-bulk", "ListAccessKeysBulk", Answer, |input| Box::pin(accounts::list_by_user(input)))
        .for_users(),
    call("POST", "update-service-account", "UpdateServiceAccount", Request, |input| Box::pin(accounts::update(input)))
        .for_users().without_content(),
    call("DELETE", "delete-service-account", "DeleteServiceAccount", Nothing, |input| Box::pin(accounts::delete(input)))
        .for_users().without_content(),

    call("PUT", "set-bucket-quota", "SetBucketQuota", Nothing, |input| Box::pin(settings::set_quota(input))),
    call("GET", "datausageinfo", "DataUsageInfo", Nothing, |input| Box::pin(settings::data_usage(input))),
    call("GET", "get-bucket-quota", "GetBucketQuota", Nothing, |input| Box::pin(settings::quota(input))),
    call("PUT", SET_CONFIG, "SetConfigKV", Request, |input| Box::pin(settings::set_config(input))),
    call("POST", "service", "ServiceRestart", Nothing, |input| Box::pin(async move { settings::restart(input) })),
    call("GET", "info", "ServerInfo", Nothing, |input| Box::pin(settings::server_info(input))),
];

const fn call(method: &'static str, path: &'static str, name: &'static str, sealed: Sealed, run: Handler) -> AdminCall {
    AdminCall {
        method,
        path,
        name,
        sealed,
        run,
        success: StatusCode::OK,
        body_bytes_max: BODY_BYTES_MAX,
        is_for_users: false,
    }
}

impl AdminCall {
    const fn for_users(mut self) -> Self {
        self.is_for_users = true;
        self
    }

    const fn without_content(mut self) -> Self {
        self.success = StatusCode::NO_CONTENT;
        self
    }

    const fn with_body_of(mut self, bytes_max: usize) -> Self {
        self.body_bytes_max = bytes_max;
        self
    }

    /// Refuses a client before its body is read or a key is derived. The handlers need their own proof of the right.
    pub(super) fn authorize(&self, backend: &Backend, caller: &Caller) -> MinioResult<()> {
        if !caller.manages_keys() {
            if !self.is_for_users {
                let message = "Access Denied. Use the root key, or a key of a user with the policy consoleAdmin";
                return Err(AccessDenied.because(message).into());
            }
            KeyOwner::of(backend, caller)?;
        }
        // Nodes connect to a webhook's URL, so a gateway may not set one. The REST route has the same rule.
        if self.path == SET_CONFIG {
            backend.require_node("webhooks")?;
        }
        Ok(())
    }
}
