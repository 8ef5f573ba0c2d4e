//! The actions of IAM that Holdfast has, and their parameters.

pub(super) struct ActionRow {
    pub(super) action: IamAction,
    pub(super) name: &'static str,
    /// The names of the action's required parameters, separated by spaces.
    pub(super) required: &'static str,
    pub(super) optional: &'static str,
}

macro_rules! actions {
    ($($name:ident: $required:literal, $optional:literal;)+) => {
        #[derive(Clone, Copy)]
        pub enum IamAction { $($name,)+ }

        pub(super) const ACTIONS: &[ActionRow] = &[$(ActionRow {
            action: IamAction::$name,
            name: stringify!($name),
            required: $required,
            optional: $optional,
        },)+];
    };
}

actions! {
    CreateUser: "UserName", "Path Tags";
    GetUser: "", "UserName";
    UpdateUser: "UserName", "NewPath NewUserName";
    DeleteUser: "UserName", "";
    ListUsers: "", "PathPrefix Marker MaxItems";
    TagUser: "UserName Tags", "";
    UntagUser: "UserName TagKeys", "";
    ListUserTags: "UserName", "Marker MaxItems";

    CreateAccessKey: "", "UserName";
    UpdateAccessKey: "AccessKeyId Status", "UserName";
    DeleteAccessKey: "AccessKeyId", "UserName";
    ListAccessKeys: "", "UserName Marker MaxItems";

    CreateGroup: "GroupName", "Path";
    GetGroup: "GroupName", "Marker MaxItems";
    UpdateGroup: "GroupName", "NewPath NewGroupName";
    DeleteGroup: "GroupName", "";
    ListGroups: "", "PathPrefix Marker MaxItems";
    AddUserToGroup: "GroupName UserName", "";
    RemoveUserFromGroup: "GroupName UserName", "";
    ListGroupsForUser: "UserName", "Marker MaxItems";

    CreatePolicy: "PolicyName PolicyDocument", "Path Description Tags";
    GetPolicy: "PolicyArn", "";
    DeletePolicy: "PolicyArn", "";
    ListPolicies: "", "Scope OnlyAttached PathPrefix Marker MaxItems";
    ListEntitiesForPolicy: "PolicyArn", "EntityFilter PathPrefix Marker MaxItems";
    TagPolicy: "PolicyArn Tags", "";
    UntagPolicy: "PolicyArn TagKeys", "";
    ListPolicyTags: "PolicyArn", "Marker MaxItems";
    CreatePolicyVersion: "PolicyArn PolicyDocument", "SetAsDefault";
    GetPolicyVersion: "PolicyArn VersionId", "";
    SetDefaultPolicyVersion: "PolicyArn VersionId", "";
    DeletePolicyVersion: "PolicyArn VersionId", "";
    ListPolicyVersions: "PolicyArn", "Marker MaxItems";

    AttachUserPolicy: "UserName PolicyArn", "";
    DetachUserPolicy: "UserName PolicyArn", "";
    ListAttachedUserPolicies: "UserName", "PathPrefix Marker MaxItems";
    PutUserPolicy: "UserName PolicyName PolicyDocument", "";
    GetUserPolicy: "UserName PolicyName", "";
    DeleteUserPolicy: "UserName PolicyName", "";
    ListUserPolicies: "UserName", "Marker MaxItems";

    AttachGroupPolicy: "GroupName PolicyArn", "";
    DetachGroupPolicy: "GroupName PolicyArn", "";
    ListAttachedGroupPolicies: "GroupName", "PathPrefix Marker MaxItems";
    PutGroupPolicy: "GroupName PolicyName PolicyDocument", "";
    GetGroupPolicy: "GroupName PolicyName", "";
    DeleteGroupPolicy: "GroupName PolicyName", "";
    ListGroupPolicies: "GroupName", "Marker MaxItems";

    // The actions for kinds of credentials that no Holdfast user has. Terraform calls them before it destroys a user by
    // force.
    GetLoginProfile: "", "UserName";
    DeleteLoginProfile: "", "UserName";
    ListMFADevices: "", "UserName Marker MaxItems";
    ListVirtualMFADevices: "", "AssignmentStatus Marker MaxItems";
    ListSSHPublicKeys: "", "UserName Marker MaxItems";
    ListSigningCertificates: "", "UserName Marker MaxItems";
    ListServiceSpecificCredentials: "", "UserName ServiceName AllUsers Marker MaxItems";
}
