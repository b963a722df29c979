//! `etcdserverpb.Auth`: maps its messages to the user and role operations that all APIs share.

use crate::Grpc;
use frontend::audit::wording;
use frontend::auth::password::Password;
use frontend::auth::service::AuthService;
use frontend::error::ServiceError;
use frontend::raft::Caller;
use frontend::raft::Deadline;
use frontend::server::grpc::call::Call;
use frontend::server::grpc::rpc::Rpc;
use protocol::authpb::Permission;
use protocol::etcdserverpb::auth_server::Auth;
use protocol::etcdserverpb::*;
use protocol::placement::internal::v1::auth_change::Change;
use protocol::placement::internal::v1::{PermissionOfRole, RoleOfUser};
use state_machine::auth::{AccessRequest, Rejection};
use tonic::{Request, Response, Status};

impl Grpc<AuthService> {
    fn header(&self) -> Option<ResponseHeader> {
        Some(self.raft.header(self.raft.published.kv.revision()))
    }

    /// Runs an RPC that changes users or roles. `respond` builds the response from the header.
    async fn apply_change<Q, A>(
        &self,
        rpc: Rpc,
        request: Request<Q>,
        describe: impl FnOnce(Q) -> (String, Change),
        respond: impl FnOnce(Option<ResponseHeader>) -> A,
    ) -> Result<Response<A>, Status> {
        let (call, request) = Call::etcd(&self.frontend, rpc, request)?;
        let (what, change) = describe(request);
        let changed = self
            .service
            .change_users(&what, change, call.deadline())
            .await;
        call.finish_etcd(changed.map(|()| respond(self.header())))
    }

    /// Returns a user's roles. Requires `root` unless the caller is that user.
    async fn roles_of(&self, name: &str, deadline: Deadline) -> Result<Vec<String>, ServiceError> {
        let users = self.service.read_users(deadline).await?;
        let author = Caller::current().and_then(|caller| caller.author.clone());
        if author.is_none_or(|author| author.user != name) {
            self.raft.authorize(AccessRequest::AllData)?;
        }
        let user = users.user(name).ok_or(Rejection::UserNotFound)?;
        Ok(user.roles().to_vec())
    }

    /// Returns a role's permissions. Requires `root` unless the caller has the role.
    async fn permissions_of(
        &self,
        role: &str,
        deadline: Deadline,
    ) -> Result<Vec<Permission>, ServiceError> {
        let users = self.service.read_users(deadline).await?;
        let author = Caller::current().and_then(|caller| caller.author.clone());
        let user = author.and_then(|author| users.user(&author.user).cloned());
        if user.is_none_or(|user| !user.has_role(role)) {
            self.raft.authorize(AccessRequest::AllData)?;
        }
        Ok(users.permissions(role).ok_or(Rejection::RoleNotFound)?)
    }
}

#[tonic::async_trait]
impl Auth for Grpc<AuthService> {
    async fn auth_enable(
        &self,
        request: Request<AuthEnableRequest>,
    ) -> Result<Response<AuthEnableResponse>, Status> {
        let describe = |_| ("enable authentication".to_owned(), Change::Enable(true));
        let respond = |header| AuthEnableResponse { header };
        self.apply_change(Rpc::AuthEnable, request, describe, respond)
            .await
    }

    async fn auth_disable(
        &self,
        request: Request<AuthDisableRequest>,
    ) -> Result<Response<AuthDisableResponse>, Status> {
        let describe = |_| ("disable authentication".to_owned(), Change::Enable(false));
        let respond = |header| AuthDisableResponse { header };
        self.apply_change(Rpc::AuthDisable, request, describe, respond)
            .await
    }

    async fn auth_status(
        &self,
        request: Request<AuthStatusRequest>,
    ) -> Result<Response<AuthStatusResponse>, Status> {
        let (call, AuthStatusRequest {}) = Call::etcd(&self.frontend, Rpc::AuthStatus, request)?;
        let users = self.raft.users();
        call.finish_etcd(users.map(|users| AuthStatusResponse {
            header: self.header(),
            enabled: users.is_enabled(),
            auth_revision: users.revision(),
        }))
    }

    async fn authenticate(
        &self,
        request: Request<AuthenticateRequest>,
    ) -> Result<Response<AuthenticateResponse>, Status> {
        let (call, request) = Call::etcd(&self.frontend, Rpc::Authenticate, request)?;
        let password = Password::new(request.password);
        let login = self.service.login(request.name, password, call.deadline());
        let token = login.await;
        call.finish_etcd(token.map(|token| AuthenticateResponse {
            header: self.header(),
            token: token.into_text(),
        }))
    }

    async fn user_add(
        &self,
        request: Request<AuthUserAddRequest>,
    ) -> Result<Response<AuthUserAddResponse>, Status> {
        let (call, request) = Call::etcd(&self.frontend, Rpc::UserAdd, request)?;
        let has_none = request.options.is_some_and(|options| options.no_password);
        let password = if has_none {
            String::new()
        } else {
            request.password
        };
        let password = Password::new(password);
        let adding = self
            .service
            .add_user(request.name, password, call.deadline());
        let added = adding.await;
        call.finish_etcd(added.map(|()| AuthUserAddResponse {
            header: self.header(),
        }))
    }

    async fn user_get(
        &self,
        request: Request<AuthUserGetRequest>,
    ) -> Result<Response<AuthUserGetResponse>, Status> {
        let (call, request) = Call::etcd(&self.frontend, Rpc::UserGet, request)?;
        let roles = self.roles_of(&request.name, call.deadline()).await;
        call.finish_etcd(roles.map(|roles| AuthUserGetResponse {
            header: self.header(),
            roles,
        }))
    }

    async fn user_list(
        &self,
        request: Request<AuthUserListRequest>,
    ) -> Result<Response<AuthUserListResponse>, Status> {
        let (call, AuthUserListRequest {}) = Call::etcd(&self.frontend, Rpc::UserList, request)?;
        let users = self.service.read_users(call.deadline()).await;
        call.finish_etcd(users.map(|users| AuthUserListResponse {
            header: self.header(),
            users: users.users().cloned().collect(),
        }))
    }

    async fn user_delete(
        &self,
        request: Request<AuthUserDeleteRequest>,
    ) -> Result<Response<AuthUserDeleteResponse>, Status> {
        let describe = |AuthUserDeleteRequest { name }| {
            (format!("delete user {name:?}"), Change::DeleteUser(name))
        };
        let respond = |header| AuthUserDeleteResponse { header };
        self.apply_change(Rpc::UserDelete, request, describe, respond)
            .await
    }

    async fn user_change_password(
        &self,
        request: Request<AuthUserChangePasswordRequest>,
    ) -> Result<Response<AuthUserChangePasswordResponse>, Status> {
        let (call, request) = Call::etcd(&self.frontend, Rpc::UserChangePassword, request)?;
        let password = Password::new(request.password);
        let setting = self
            .service
            .set_password(request.name, password, call.deadline());
        let set = setting.await;
        call.finish_etcd(set.map(|()| AuthUserChangePasswordResponse {
            header: self.header(),
        }))
    }

    async fn user_grant_role(
        &self,
        request: Request<AuthUserGrantRoleRequest>,
    ) -> Result<Response<AuthUserGrantRoleResponse>, Status> {
        let describe = |AuthUserGrantRoleRequest { user, role }| {
            let what = format!("grant role {role:?} to user {user:?}");
            (what, Change::GrantRole(RoleOfUser { user, role }))
        };
        let respond = |header| AuthUserGrantRoleResponse { header };
        self.apply_change(Rpc::UserGrantRole, request, describe, respond)
            .await
    }

    async fn user_revoke_role(
        &self,
        request: Request<AuthUserRevokeRoleRequest>,
    ) -> Result<Response<AuthUserRevokeRoleResponse>, Status> {
        let describe = |AuthUserRevokeRoleRequest { name: user, role }| {
            let what = format!("revoke role {role:?} from user {user:?}");
            (what, Change::RevokeRole(RoleOfUser { user, role }))
        };
        let respond = |header| AuthUserRevokeRoleResponse { header };
        self.apply_change(Rpc::UserRevokeRole, request, describe, respond)
            .await
    }

    async fn role_add(
        &self,
        request: Request<AuthRoleAddRequest>,
    ) -> Result<Response<AuthRoleAddResponse>, Status> {
        let describe =
            |AuthRoleAddRequest { name }| (format!("add role {name:?}"), Change::AddRole(name));
        let respond = |header| AuthRoleAddResponse { header };
        self.apply_change(Rpc::RoleAdd, request, describe, respond)
            .await
    }

    async fn role_get(
        &self,
        request: Request<AuthRoleGetRequest>,
    ) -> Result<Response<AuthRoleGetResponse>, Status> {
        let (call, request) = Call::etcd(&self.frontend, Rpc::RoleGet, request)?;
        let permissions = self.permissions_of(&request.role, call.deadline()).await;
        call.finish_etcd(permissions.map(|perm| AuthRoleGetResponse {
            header: self.header(),
            perm,
        }))
    }

    async fn role_list(
        &self,
        request: Request<AuthRoleListRequest>,
    ) -> Result<Response<AuthRoleListResponse>, Status> {
        let (call, AuthRoleListRequest {}) = Call::etcd(&self.frontend, Rpc::RoleList, request)?;
        let users = self.service.read_users(call.deadline()).await;
        call.finish_etcd(users.map(|users| AuthRoleListResponse {
            header: self.header(),
            roles: users.roles().cloned().collect(),
        }))
    }

    async fn role_delete(
        &self,
        request: Request<AuthRoleDeleteRequest>,
    ) -> Result<Response<AuthRoleDeleteResponse>, Status> {
        let describe = |AuthRoleDeleteRequest { role }| {
            (format!("delete role {role:?}"), Change::DeleteRole(role))
        };
        let respond = |header| AuthRoleDeleteResponse { header };
        self.apply_change(Rpc::RoleDelete, request, describe, respond)
            .await
    }

    async fn role_grant_permission(
        &self,
        request: Request<AuthRoleGrantPermissionRequest>,
    ) -> Result<Response<AuthRoleGrantPermissionResponse>, Status> {
        let describe = |AuthRoleGrantPermissionRequest { name, perm }| {
            let granted =
                Option::as_ref(&perm).map_or_else(|| "nothing".to_owned(), wording::permission);
            let what = format!("grant {granted} to role {name:?}");
            let permission = PermissionOfRole {
                role: name,
                permission: perm,
            };
            (what, Change::GrantPermission(permission))
        };
        let respond = |header| AuthRoleGrantPermissionResponse { header };
        self.apply_change(Rpc::RoleGrantPermission, request, describe, respond)
            .await
    }

    async fn role_revoke_permission(
        &self,
        request: Request<AuthRoleRevokePermissionRequest>,
    ) -> Result<Response<AuthRoleRevokePermissionResponse>, Status> {
        let describe = |request| {
            let AuthRoleRevokePermissionRequest {
                role,
                key,
                range_end,
            } = request;
            let keys = wording::keys(&key, &range_end);
            let what = format!("revoke the permission on {keys} from role {role:?}");
            let permission = Permission {
                key,
                range_end,
                ..Permission::default()
            };
            let permission = PermissionOfRole {
                role,
                permission: Some(permission),
            };
            (what, Change::RevokePermission(permission))
        };
        let respond = |header| AuthRoleRevokePermissionResponse { header };
        self.apply_change(Rpc::RoleRevokePermission, request, describe, respond)
            .await
    }
}
