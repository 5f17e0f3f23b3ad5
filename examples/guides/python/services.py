"""Stand-ins for the client libraries of other services. They print instead of acting."""

payments: dict[str, str] = {}
deferred: set[str] = set()


class RefusedError(Exception):
    """The service answered that it will not do this."""


class UnavailableError(Exception):
    """The service refused the connection, or asked to try later."""


def charge(card: str, cents: int, idempotency_key: str) -> str:
    if card == "expired":
        raise RefusedError("the card has expired")
    if idempotency_key not in payments:
        payments[idempotency_key] = f"pay-{len(payments) + 1}"
        print("charged", card, cents)
        if card == "flaky":
            raise TimeoutError("the response was lost")
    return payments[idempotency_key]


def send_mail(to: str, subject: str) -> None:
    if "@" not in to:
        raise RefusedError("invalid address")
    if to.startswith("busy") and to not in deferred:
        deferred.add(to)
        raise UnavailableError("try later")
    print("mailed", to, subject)
    if to.startswith("flaky"):
        raise TimeoutError("the response was lost")


def start_check(reference: str) -> None:
    print("checking", reference)


def scan(photo: str) -> None:
    print("scanned", photo)


def resize(photo: str) -> str:
    return f"small-{photo}"
