"""Finds the cluster, and proves who calls: by a token, by what `sign_in` or `headroom join` has stored, or as a job."""

import base64
import hashlib
import json
import os
import re
import secrets
import ssl
import tempfile
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from ._errors import HeadroomError
from ._http import Json, Transport, bearer
from ._text_files import read_text

# An invitation has a kind, the fingerprint of the cluster's key, a secret and a checksum (crates/tls).
INVITATION = re.compile(r"([\w.:,\[\]-]+)/((?:[\w-]\s*){70})", re.ASCII)
MAX_INVITATION_CHARS = 8192
PERSON = 3
THIS_MACHINE = "127.0.0.1"
# For this name the allocator always has a certificate of the cluster's own authority (crates/tls).
TOOLS = "tools.headroom.internal"


def sign_in(invitation: str) -> str:
    """Uses up what `headroom invite --person NAME` has printed, and returns that name.

    From then on `Client()` calls this cluster as that person.
    """
    addresses, cluster, secret = _parse(invitation)
    stored = {"address": addresses, "ca": _authority(addresses, _base64(cluster)), "secret": secrets.token_urlsafe()}
    request = {"invitation": secret, "fingerprint": _base64(hashlib.sha256(stored["secret"].encode()).digest())}

    # The file comes first, because the invitation can be used only once. Only its owner can read it.
    _stored_path().parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    with tempfile.NamedTemporaryFile("w", dir=_stored_path().parent, delete=False) as file:
        json.dump(stored, file)
    try:
        name: str = Transport(addresses, _trusting(stored["ca"])).json("POST", "/v1/sign-in", body=request)["name"]
        os.replace(file.name, _stored_path())
    finally:
        Path(file.name).unlink(missing_ok=True)
    return name


def _authority(addresses: str, fingerprint: str) -> str:
    """The cluster's certificate, if its key has this fingerprint."""
    unverified = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    unverified.check_hostname = False
    unverified.verify_mode = ssl.CERT_NONE
    offered = Transport(addresses, unverified).json("GET", "/v1/authority")["pem"]
    certificate = _elements(ssl.PEM_cert_to_DER_cert(offered))[0][0]
    if _base64(hashlib.sha256(_public_key(certificate)).digest()) != fingerprint:
        raise HeadroomError(f"{addresses} is not the cluster that has made this invitation")
    return ssl.DER_cert_to_PEM_cert(certificate)


def pinned(addresses: str, fingerprint: str, headers: dict[str, str], also_temporary: Sequence[int] = ()) -> Transport:
    """Trusts only the cluster whose key has this fingerprint, at whichever address."""
    tls = ssl.create_default_context(cadata=_authority(addresses, fingerprint))
    return Transport(addresses, tls, headers, server_name=TOOLS, also_temporary=also_temporary)


def connect(address: str | None, token: str | None, ca: str | os.PathLike[str] | None) -> Transport:
    address = address or os.environ.get("HEADROOM_ADDRESS")
    ca = ca or os.environ.get("HEADROOM_CA")
    if token is None and (credential := os.environ.get("HEADROOM_CREDENTIAL")):
        token = _read_json(Path(credential))["secret"]
    if token is None and (known := _signed_in(address)):
        return known
    address = address or THIS_MACHINE
    if ca:
        return Transport(address, _trusting(read_text(Path(ca))), bearer(token))
    tls = ssl.create_default_context() if token or address.startswith("https:") else None
    return Transport(address, tls, bearer(token))


def _signed_in(address: str | None) -> Transport | None:
    def is_meant(known: str) -> bool:
        """A secret goes to no other cluster."""
        known = known.removeprefix("http://")
        return not address or address.split("://")[-1] in (known, *known.split(","))

    if _stored_path().exists() and is_meant((stored := _read_json(_stored_path()))["address"]):
        return Transport(stored["address"], _trusting(stored["ca"]), bearer(stored["secret"]))
    with suppress(OSError, ValueError, KeyError):
        membership = json.loads(_stored_path().with_name("membership.json").read_bytes())
        key = base64.b64encode(_stored_path().with_name("member.key").read_bytes()).decode()
        if is_meant(membership["allocators"]):
            return pinned(membership["allocators"], membership["cluster"], bearer(f"key:{key}"))
    of_job = os.environ.get("HEADROOM_JOB_ADDRESS")
    if not of_job or not is_meant(of_job):
        return None
    cluster, _, secret = os.environ.get("HEADROOM_JOB_TOKEN", "").partition(".")
    return pinned(of_job, cluster, bearer(f"job:{secret}")) if secret else Transport(of_job, None)


def _stored_path() -> Path:
    return Path(os.environ.get("XDG_CONFIG_HOME") or Path.home() / ".config", "headroom", "python.json")


def _read_json(path: Path) -> Json:
    try:
        content: Json = json.loads(read_text(path))
        return {**content, "secret": content["secret"]}
    except (OSError, ValueError, KeyError, TypeError) as error:
        raise HeadroomError(f"{path} has no secret ({error!r}); sign in again, or make a new token") from None


def _trusting(pem: str) -> ssl.SSLContext:
    # An operator may have given the allocator a certificate of a public authority.
    context = ssl.create_default_context()
    context.load_verify_locations(cadata=pem)
    return context


def _base64(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def _parse(text: str) -> tuple[str, bytes, str]:
    """The allocators' addresses, the fingerprint of their key, and the secret."""
    for addresses, code in INVITATION.findall(text[:MAX_INVITATION_CHARS]):
        data = base64.urlsafe_b64decode(code + "==")
        if hashlib.sha256(addresses.encode() + data[:-3]).digest()[:3] == data[-3:]:
            if data[0] != PERSON:
                raise HeadroomError("this invitation is for a machine; ask for one of `headroom invite --person NAME`")
            return addresses, data[1:33], _base64(data[33:49])
    raise HeadroomError("the invitation is cut off or mistyped; copy the whole line that `headroom invite` has printed")


def _elements(der: bytes) -> list[tuple[bytes, bytes]]:
    """Splits DER into its elements: each as a whole, and its content. The standard library has no parser."""
    elements = []
    while len(der) >= 2:
        start = 2 + max(der[1] - 0x80, 0)
        end = start + (int.from_bytes(der[2:start], "big") if der[1] & 0x80 else der[1])
        elements.append((der[:end], der[start:end]))
        der = der[end:]
    return elements


def _public_key(certificate: bytes) -> bytes:
    """The seventh field of a certificate of version 3 (RFC 5280, section 4.1). Empty for anything else."""
    fields = _elements(_elements(_elements(certificate)[0][1])[0][1])
    is_version_3 = len(fields) > 6 and fields[0][0] == bytes.fromhex("a003020102")
    # An indefinite length would let the TLS library find another key than this function.
    is_plain = all(whole[1] != 0x80 and whole[0] & 0x1F != 0x1F for whole, _ in fields)
    return fields[6][0] if is_version_3 and is_plain else b""
