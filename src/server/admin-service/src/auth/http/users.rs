//! `/v1/users`, `/v1/login`, `/v1/logout` and `/v1/access`: users and authentication. The semantics are in `auth`.

use super::Shared;
use axum::Json;
use axum::extract::{Request, State};
use frontend::auth::password::Password;
use frontend::error::ServiceError;
use frontend::server::http::error::ApiError;
use frontend::server::http::json_body;
use frontend::server::http::path::Names;
use frontend::server::http::reference::{Api, about};
use http::{HeaderMap, StatusCode};
use protocol::placement::internal::v1::RoleOfUser;
use protocol::placement::internal::v1::auth_change::Change;
use rest_types::auth::{Access, AccessView, NameAndPassword, NewPassword, UserView, Users};
use serde::Serialize;
use state_machine::auth::{Rejection, User};
use utoipa::ToSchema;

const HINT_USER: &str =
    "send {\"name\": \"ann\", \"password\": \"...\"}; without a password the user cannot log in";
const HINT_PASSWORD: &str = "send {\"password\": \"...\"}; an empty one disables password login";
const HINT_ACCESS: &str = "send {\"restricted\": true}";

pub fn routes() -> Api<Shared> {
    let (user, role) = ("/v1/users/{user}", "/v1/users/{user}/roles/{role}");
    Api::section("users")
        .post(
            "/v1/login",
            login,
            about(
                "log_in",
                "Exchanges a name and password for a token. The token expires according to \
                 `auth.token_ttl_ms`.",
            )
            .takes::<NameAndPassword>(HINT_USER)
            .returns::<Token>(200)
            .fails(&[401]),
        )
        .post(
            "/v1/logout",
            logout,
            about(
                "log_out",
                "Ends the token with which it is called, unless that is a signed one.",
            )
            .returns::<Logout>(200),
        )
        .get(
            "/v1/access",
            access,
            about("get_access", "Shows whether authentication is enabled.")
                .returns::<AccessView>(200),
        )
        .put(
            "/v1/access",
            restrict,
            about(
                "set_access",
                "Enables or disables authentication. Enabling it needs a user `root` with the \
                 role `root`.",
            )
            .takes::<Access>(HINT_ACCESS)
            .returns::<Access>(200),
        )
        .get(
            "/v1/users",
            list,
            about("list_users", "Lists the users.").returns::<Users>(200),
        )
        .post(
            "/v1/users",
            add,
            about("add_user", "Adds a user.")
                .takes::<NameAndPassword>(HINT_USER)
                .returns::<Named>(201),
        )
        .get(
            user,
            one,
            about("get_user", "Shows a user.").returns::<UserView>(200),
        )
        .delete(
            user,
            delete,
            about(
                "delete_user",
                "Deletes a user and invalidates the user's tokens.",
            )
            .returns::<Deleted>(200),
        )
        .put(
            "/v1/users/{user}/password",
            set_password,
            about("set_password", "Changes a user's password.")
                .takes::<NewPassword>(HINT_PASSWORD)
                .returns::<Named>(200),
        )
        .put(
            role,
            grant,
            about("grant_role", "Grants a role to a user.").returns::<Granted>(200),
        )
        .delete(
            role,
            revoke,
            about("revoke_role", "Revokes a role from a user.").returns::<Revoked>(200),
        )
}

#[derive(Serialize, ToSchema)]
struct Token {
    /// Send it as `authorization: Bearer TOKEN`.
    token: String,
}

#[derive(Serialize, ToSchema)]
struct Logout {
    /// False for a request without a token, and for a signed token, which is valid until it expires.
    ended: bool,
}

/// The user, role or cluster that was changed.
#[derive(Serialize, ToSchema)]
pub(super) struct Named {
    pub(super) name: String,
}

/// The user or role that was deleted.
#[derive(Serialize, ToSchema)]
pub(super) struct Deleted {
    pub(super) deleted: String,
}

#[derive(Serialize, ToSchema)]
struct Granted {
    name: String,
    /// The role.
    granted: String,
}

#[derive(Serialize, ToSchema)]
struct Revoked {
    name: String,
    /// The role.
    revoked: String,
}

async fn login(State(shared): State<Shared>, request: Request) -> Result<Json<Token>, ApiError> {
    let body = json_body::read(request, &shared.limits).await?;
    let NameAndPassword { name, password } = json_body::parse(&body, HINT_USER)?;
    let service = &shared.service;
    let login = service.login(name, Password::new(password), shared.deadline());
    let token = login.await?.into_text();
    Ok(Json(Token { token }))
}

async fn logout(
    State(shared): State<Shared>,
    headers: HeaderMap,
) -> Result<Json<Logout>, ApiError> {
    let ended = shared.service.log_out(&headers, shared.deadline()).await?;
    Ok(Json(Logout { ended }))
}

async fn access(State(shared): State<Shared>) -> Result<Json<AccessView>, ApiError> {
    let users = shared.users().await?;
    Ok(Json(AccessView {
        restricted: users.is_enabled(),
        revision: users.revision(),
    }))
}

async fn restrict(
    State(shared): State<Shared>,
    request: Request,
) -> Result<Json<Access>, ApiError> {
    let body = json_body::read(request, &shared.limits).await?;
    let Access { restricted } = json_body::parse(&body, HINT_ACCESS)?;
    let what = if restricted {
        "enable authentication"
    } else {
        "disable authentication"
    };
    shared
        .change_users(what, Change::Enable(restricted))
        .await?;
    Ok(Json(Access { restricted }))
}

async fn list(State(shared): State<Shared>) -> Result<Json<Users>, ApiError> {
    let users = shared.users().await?;
    let shown = users
        .users()
        .filter_map(|name| Some(user_view(name, users.user(name)?)));
    let users = shown.collect();
    Ok(Json(Users { users }))
}

async fn one(
    State(shared): State<Shared>,
    Names(name): Names<String>,
) -> Result<Json<UserView>, ApiError> {
    let users = shared.users().await?;
    let user = users.user(&name);
    let user = user.ok_or(ServiceError::Auth(Rejection::UserNotFound))?;
    Ok(Json(user_view(&name, user)))
}

fn user_view(name: &str, user: &User) -> UserView {
    UserView {
        name: name.to_owned(),
        roles: user.roles().to_vec(),
        clusters: super::clusters::grants_view(user.grants()),
        has_password: user.password_hash().is_some(),
    }
}

async fn add(
    State(shared): State<Shared>,
    request: Request,
) -> Result<(StatusCode, Json<Named>), ApiError> {
    let body = json_body::read(request, &shared.limits).await?;
    let NameAndPassword { name, password } = json_body::parse(&body, HINT_USER)?;
    let service = &shared.service;
    let password = Password::new(password);
    service
        .add_user(name.clone(), password, shared.deadline())
        .await?;
    Ok((StatusCode::CREATED, Json(Named { name })))
}

async fn set_password(
    State(shared): State<Shared>,
    Names(name): Names<String>,
    request: Request,
) -> Result<Json<Named>, ApiError> {
    let body = json_body::read(request, &shared.limits).await?;
    let NewPassword { password } = json_body::parse(&body, HINT_PASSWORD)?;
    let service = &shared.service;
    let password = Password::new(password);
    service
        .set_password(name.clone(), password, shared.deadline())
        .await?;
    Ok(Json(Named { name }))
}

async fn delete(
    State(shared): State<Shared>,
    Names(name): Names<String>,
) -> Result<Json<Deleted>, ApiError> {
    let what = format!("delete user {name:?}");
    shared
        .change_users(&what, Change::DeleteUser(name.clone()))
        .await?;
    Ok(Json(Deleted { deleted: name }))
}

async fn grant(
    State(shared): State<Shared>,
    Names((user, role)): Names<(String, String)>,
) -> Result<Json<Granted>, ApiError> {
    let what = format!("grant role {role:?} to user {user:?}");
    let granted = Granted {
        name: user.clone(),
        granted: role.clone(),
    };
    let change = Change::GrantRole(RoleOfUser { user, role });
    shared.change_users(&what, change).await?;
    Ok(Json(granted))
}

async fn revoke(
    State(shared): State<Shared>,
    Names((user, role)): Names<(String, String)>,
) -> Result<Json<Revoked>, ApiError> {
    let what = format!("revoke role {role:?} from user {user:?}");
    let revoked = Revoked {
        name: user.clone(),
        revoked: role.clone(),
    };
    let change = Change::RevokeRole(RoleOfUser { user, role });
    shared.change_users(&what, change).await?;
    Ok(Json(revoked))
}
