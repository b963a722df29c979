"""A user's password, and its exchange for a token."""

import codecs
import contextlib
from pathlib import Path

from ._errors import InvalidError
from ._member import Member
from ._pb.etcd.auth_pb2 import AuthenticateRequest, AuthenticateResponse
from ._retry import AttemptError

FILE_BYTES_MAX = 65536


class Login:
    def __init__(self, user: str | None, password: str | None, password_file: str | Path | None) -> None:
        if password_file is not None:
            if password is not None or not isinstance(password_file, str | Path):
                raise InvalidError("password_file takes a path, and excludes password")
            password = _first_line(Path(password_file))
        if not (user and isinstance(user, str) and isinstance(password, str)):
            raise InvalidError("a login needs both user and password, as str")
        self._user = user
        # The first password, or the last one that the center has accepted.
        self._password = password
        self._file = Path(password_file).absolute() if password_file else None

    def token(self, member: Member, end: float) -> str:
        """Logs in. If the file's password is not in effect yet, the last one is used."""
        password = self._password
        with contextlib.suppress(InvalidError, OSError):
            if self._file and self._file.is_file():
                password = _first_line(self._file)
        try:
            return self._authenticate(member, password, end)
        except AttemptError as error:
            if error.code != "INVALID_ARGUMENT" or password == self._password:
                raise
        return self._authenticate(member, self._password, end)

    def _authenticate(self, member: Member, password: str, end: float) -> str:
        request = AuthenticateRequest(name=self._user, password=password)
        try:
            response = member.call("/etcdserverpb.Auth/Authenticate", request.SerializeToString(), end)
        except AttemptError as error:
            if error.code != "FAILED_PRECONDITION":
                raise
            # Authentication is off. This announces the user, and is rejected as an invalid token once it is on.
            return "user-" + self._user.encode().hex()
        self._password = password
        return AuthenticateResponse.FromString(response).token


def _first_line(path: Path) -> str:
    try:
        with path.open("rb") as file:
            content = file.read(FILE_BYTES_MAX)
        text = content.decode("utf-16" if content[:2] in (codecs.BOM_LE, codecs.BOM_BE) else "utf-8-sig")
    except OSError as error:
        raise InvalidError(f"cannot read {path}: {error.strerror}") from None
    except UnicodeError:
        raise InvalidError(f"{path} is not text") from None
    if not (line := text.replace("\r", "\n").partition("\n")[0]):
        raise InvalidError(f"the first line of {path} is empty")
    return line
