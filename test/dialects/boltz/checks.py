"""Checks what the guide says about Boltz, with the Python SDK.

The environment has the base URL and an admin key. The argument is the key of a member of the default workspace, in
which one run has finished.
"""

import subprocess
import sys
from datetime import datetime, timedelta, timezone

import boltz_api
from boltz_api import Boltz

UNLIMITED = 2**53 - 1

client = Boltz()
member = Boltz(api_key=sys.argv[1])
workspaces = client.admin.workspaces


def fails(error, call, *args, **kwargs):
    try:
        call(*args, **kwargs)
    except error as e:
        return e
    raise AssertionError(f"{call.__name__} didn't raise {error.__name__}")


def berth(*args):
    subprocess.run(["berth", *args], check=True)


def check_workspaces():
    created = workspaces.create(name="Screening")
    assert (created.data_retention.unit, created.data_retention.value) == ("days", 7), created

    workspaces.update(created.id, data_retention={"unit": "days", "value": 14})
    assert workspaces.retrieve(created.id).data_retention.value == 14
    error = fails(boltz_api.APIStatusError, workspaces.update, created.id, data_retention={"unit": "days", "value": 15})
    assert "data_retention" in error.message, error

    # The SDK follows the cursor through pages of one item.
    assert [w.id for w in workspaces.list(limit=1)] == [w.id for w in workspaces.list()]
    assert isinstance(workspaces.archive(created.id).archived_at, datetime)


def check_spending_limits():
    workspace = workspaces.create(name="limited")
    for amount, stored in [(9007199254740, 9007199254740), (2**52 - 1, 2**52 - 1), (2**52, UNLIMITED)]:
        workspaces.set_spending_limit(workspace.id, type="lifetime", limit={"amount": amount, "currency": "MILLI_USD"})
        assert workspaces.retrieve_spending_limit(workspace.id).limit.amount == stored, amount

    berth("workspace", "set", workspace.id, "--spending-limit", "none")
    assert workspaces.retrieve_spending_limit(workspace.id) is None


def check_keys():
    keys = client.admin.api_keys
    workspace = workspaces.create(name="Keys")

    live = keys.create(name="ci", workspace_id=workspace.id, allowed_ips=["127.0.0.0/8"], expires_in_days=1)
    holder = Boltz(api_key=live.key)
    holder.auth.me()
    assert [w.id for w in holder.admin.workspaces.list()] == [workspace.id]
    assert [k.id for k in keys.list(workspace_id=workspace.id)] == [live.key_details.id]

    keys.revoke(live.key_details.id)
    fails(boltz_api.AuthenticationError, holder.auth.me)

    elsewhere = keys.create(name="office", workspace_id=workspace.id, allowed_ips=["192.0.2.0/24"])
    fails(boltz_api.APIStatusError, Boltz(api_key=elsewhere.key).auth.me)

    test = Boltz(api_key=keys.create(name="test", workspace_id=workspace.id, mode="test").key)
    test.admin.workspaces.retrieve(workspace.id)
    fails(boltz_api.PermissionDeniedError, test.admin.workspaces.update, workspace.id, name="Renamed")


def check_member():
    assert [w.is_default for w in member.admin.workspaces.list()] == [True]
    list(member.admin.api_keys.list())
    fails(boltz_api.PermissionDeniedError, member.admin.workspaces.create, name="Mine")


def check_usage():
    now = datetime.now(timezone.utc)
    period = {"starting_at": now - timedelta(days=1), "ending_at": now + timedelta(days=1)}
    for caller in client, member:
        for window in "HOUR", "DAY":
            buckets = list(caller.admin.usage.list(window_size=window, **period))
            assert sum(bucket.num_requests for bucket in buckets) == 1, buckets

    assert list(client.admin.usage.list(window_size="DAY", applications="structure_and_binding", **period)) == []


check_workspaces()
check_spending_limits()
check_keys()
check_member()
check_usage()
client.cli.version()
fails(boltz_api.NotFoundError, client.predictions.structure_and_binding.list)
