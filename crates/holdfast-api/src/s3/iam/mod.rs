//! AWS's IAM API on the S3 port. It only translates: every rule lives in [`holdfast_objects::admin::identity`].
//!
//! **Invariant**: no body is read unless the cluster default `admin_apis` is on. Nothing is read or changed unless an
//! operator has signed the request together with its body.
//!
//! **Weak**: IAM's own conditions, such as that a deleted user has no keys, are checked by a read before the change, so
//! a concurrent change can pass between the two.

mod call;
mod grants;
mod groups;
mod keys;
mod policies;
mod users;

use axum::body::Body;
use holdfast_node::clock::unix_ms;
use holdfast_objects::access::RequestSource;
use holdfast_objects::admin::identity::Identities;
use holdfast_objects::error::OperationError;
use holdfast_s3::error::ErrorCode::AccessDenied;
use holdfast_s3::iam::{self, Elements, IamAction, IamRequest};
use holdfast_s3::response::S3Response;
use http::Response;
use http::request::Parts;

use super::S3App;
use super::sts::read_form;
use crate::http::{AccessLogEntry, RequestBody};
use call::{IamCall, IamError, IamResult};

/// The operation's name in the logs while the IAM action is not known yet.
const ANY_ACTION: &str = "Iam";
const SWITCHED_OFF: &str = "The IAM API is turned off in this cluster. An operator turns it on with `holdfast cluster \
                            defaults --admin-apis on`.";
const NOT_OPERATOR: &str = "Only operators may use the IAM API. Sign with the root key, or with the own key of an \
                            operator to whom no policy denies an action of IAM.";

impl S3App {
    pub(super) async fn iam(
        &self,
        head: &Parts,
        source: RequestSource,
        body: RequestBody,
        log: &AccessLogEntry,
    ) -> Response<Body> {
        let response = match self.try_iam(head, source, body, log).await {
            Ok(response) => response,
            Err(IamError(error)) => {
                log.note()
                    .audit(|record| error.code.name().clone_into(&mut record.error));
                iam::error_answer(&error, log.request_id())
            }
        };
        response.map(Body::from)
    }

    async fn try_iam(
        &self,
        head: &Parts,
        source: RequestSource,
        body: RequestBody,
        log: &AccessLogEntry,
    ) -> IamResult<S3Response> {
        if !self.backend.cluster_defaults().await?.admin_apis {
            log.note().identify(ANY_ACTION, None);
            return Err(AccessDenied.because(SWITCHED_OFF).into());
        }
        let body = read_form(body).await?;
        // An error in the request is reported last, so that a client first learns whether it may use IAM at all.
        let request = IamRequest::parse(head, &body);
        let name = request.as_ref().map_or(ANY_ACTION, |request| request.action_name);
        log.note().identify(name, None);
        if let Ok(request) = &request {
            audit_names(request, &source);
        }
        let signature = iam::signature(head, &body, unix_ms() / 1000)?;
        let (caller, _) = self.authenticator.signer(&signature, Some(name), source).await?;
        log.note().identify(name, Some(caller.principal().to_owned()));
        let permit = log.note().take_permit(&self.backend.fairness, &caller);
        permit.map_err(OperationError::Read)?;
        let operator = caller
            .require_operator()
            .map_err(|_| AccessDenied.because(NOT_OPERATOR))?;
        let call = IamCall {
            identities: Identities::of(&self.backend, operator),
            request: request?,
            caller,
        };
        let result = Box::pin(run(&call)).await?;
        Ok(iam::answer(name, result, log.request_id()))
    }
}

/// Audits the names in an IAM request: the first is the record's subject, and the others are its detail.
fn audit_names(request: &IamRequest, source: &RequestSource) {
    source.audit(|record| {
        let parameters = ["UserName", "GroupName", "PolicyName", "PolicyArn"];
        let mut names = parameters
            .into_iter()
            .filter_map(|name| Some((name, request.get(name)?)));
        if let Some((_, first)) = names.next() {
            record.subject = format!("{first:.256}");
        }
        let details: Vec<String> = names.map(|(name, value)| format!("{name} {value:.256}")).collect();
        record.detail = details.join(", ");
    });
}

async fn run(call: &IamCall<'_>) -> IamResult<Elements> {
    use IamAction as A;
    match call.request.action {
        A::CreateUser => users::create(call).await,
        A::GetUser => users::get(call).await,
        A::UpdateUser | A::TagUser | A::UntagUser => users::change_labels(call).await,
        A::DeleteUser => users::delete(call).await,
        A::ListUsers => users::list(call).await,
        A::ListUserTags => users::list_tags(call).await,

        A::CreateAccessKey => keys::create(call).await,
        A::UpdateAccessKey => keys::update(call).await,
        A::DeleteAccessKey => keys::delete(call).await,
        A::ListAccessKeys => keys::list(call).await,
        A::GetLoginProfile | A::DeleteLoginProfile => Err(keys::no_login_profile()),
        A::ListMFADevices => keys::list_none(call, "MFADevices").await,
        A::ListVirtualMFADevices => keys::list_none(call, "VirtualMFADevices").await,
        A::ListSSHPublicKeys => keys::list_none(call, "SSHPublicKeys").await,
        A::ListSigningCertificates => keys::list_none(call, "Certificates").await,
        A::ListServiceSpecificCredentials => keys::list_none(call, "ServiceSpecificCredentials").await,

        A::CreateGroup => groups::create(call).await,
        A::GetGroup => groups::get(call).await,
        A::UpdateGroup => groups::update(call).await,
        A::DeleteGroup => groups::delete(call).await,
        A::ListGroups => groups::list(call).await,
        A::AddUserToGroup => groups::add_user(call).await,
        A::RemoveUserFromGroup => groups::remove_user(call).await,
        A::ListGroupsForUser => groups::list_for_user(call).await,

        A::CreatePolicy => policies::create(call).await,
        A::GetPolicy => policies::get(call).await,
        A::DeletePolicy => policies::delete(call).await,
        A::ListPolicies => policies::list(call).await,
        A::ListEntitiesForPolicy => policies::list_entities(call).await,
        A::TagPolicy | A::UntagPolicy => policies::change_tags(call).await,
        A::ListPolicyTags => policies::list_tags(call).await,
        A::CreatePolicyVersion => policies::create_version(call).await,
        A::GetPolicyVersion | A::SetDefaultPolicyVersion | A::DeletePolicyVersion => policies::use_version(call).await,
        A::ListPolicyVersions => policies::list_versions(call).await,

        A::AttachUserPolicy | A::AttachGroupPolicy => grants::attach(call).await,
        A::DetachUserPolicy | A::DetachGroupPolicy => grants::detach(call).await,
        A::ListAttachedUserPolicies | A::ListAttachedGroupPolicies => grants::list_attached(call).await,
        A::PutUserPolicy | A::PutGroupPolicy => grants::put_inline(call).await,
        A::GetUserPolicy | A::GetGroupPolicy => grants::get_inline(call).await,
        A::DeleteUserPolicy | A::DeleteGroupPolicy => grants::delete_inline(call).await,
        A::ListUserPolicies | A::ListGroupPolicies => grants::list_inline(call).await,
    }
}
