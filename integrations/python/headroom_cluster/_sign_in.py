"""Finds the cluster, and proves who calls: by a token, or by the secret that `sign_in` has stored."""

import base64
import hashlib
import json
import os
import re
import secrets
import ssl
import tempfile
from pathlib import Path

from ._errors import HeadroomError
from ._http import Json, Transport

# An invitation has a kind, the fingerprint of the cluster's key, a secret and a checksum (crates/tls).
INVITATION = re.compile(r"([\w.:,\[\]-]+)/((?:[\w-]\s*){70})", re.ASCII)
MAX_INVITATION_CHARS = 8192
PERSON = 3


def sign_in(invitation: str) -> str:
    """Uses up what `headroom invite --person NAME` has printed, and returns that name.

    From then on `Client()` calls this cluster as that person.
    """
    addresses, cluster, secret = _parse(invitation)
    unverified = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    unverified.check_hostname = False
    unverified.verify_mode = ssl.CERT_NONE
    offered = Transport(addresses, unverified).json("GET", "/v1/authority")["pem"]
    certificate = _elements(ssl.PEM_cert_to_DER_cert(offered))[0][0]
    if hashlib.sha256(_public_key(certificate)).digest() != cluster:
        raise HeadroomError(f"{addresses} is not the cluster that has made this invitation")
    stored = {"address": addresses, "ca": ssl.DER_cert_to_PEM_cert(certificate), "secret": secrets.token_urlsafe()}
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


def connect(address: str | None, token: str | None, ca: str | os.PathLike[str] | None) -> Transport:
    address = address or os.environ.get("HEADROOM_ADDRESS")
    ca = ca or os.environ.get("HEADROOM_CA")
    if token is None and (credential := os.environ.get("HEADROOM_CREDENTIAL")):
        token = _read_json(Path(credential))["secret"]
    if token is None and _stored_path().exists():
        stored = _read_json(_stored_path())
        # The secret goes to no other cluster.
        if not address or address.split("://")[-1] in (stored["address"], *stored["address"].split(",")):
            return Transport(stored["address"], _trusting(stored["ca"]), stored["secret"])
    address = address or "127.0.0.1"
    if ca:
        return Transport(address, _trusting(_read_text(Path(ca))), token)
    return Transport(address, ssl.create_default_context() if token or address.startswith("https:") else None, token)


def _stored_path() -> Path:
    return Path(os.environ.get("XDG_CONFIG_HOME") or Path.home() / ".config", "headroom", "python.json")


def _read_text(path: Path) -> str:
    # PowerShell redirects output as UTF-16.
    data = path.read_bytes()
    return data.decode(json.detect_encoding(data))


def _read_json(path: Path) -> Json:
    try:
        content: Json = json.loads(_read_text(path))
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
