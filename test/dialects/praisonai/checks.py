"""Checks what the guide says about PraisonAI, with its own client and the schemas of its own server.

The arguments are the base URL and anna's key. Anyone can create workspaces, and bob has a key.
"""

import asyncio
import importlib
import sys
from pathlib import Path

import httpx
import praisonai_platform
from praisonai_platform import PlatformClient

# Importing the schemas by their full name would load the whole server, which needs more packages.
sys.path.append(str(Path(praisonai_platform.__file__).parent / "api"))
schemas = importlib.import_module("schemas")

url, key = sys.argv[1:]


def conforms(schema, *responses):
    """Checks that each response has all of the schema's fields, with the right types."""
    assert responses, f"no {schema.__name__}"
    for response in responses:
        schema.model_validate(response)
        missing = schema.model_fields.keys() - response.keys()
        assert not missing, f"{schema.__name__} lacks {missing}"


async def fails(status, request):
    try:
        await request
    except httpx.HTTPStatusError as e:
        assert e.response.status_code == status, e.response.text
        assert e.response.json()["detail"]
    else:
        raise AssertionError(f"the request succeeded, want {status}")


async def check_workspaces(client):
    first = await client.create_workspace("My Team")
    second = await client.create_workspace("My Team", slug="my-team", description="Another one")
    assert (first["slug"], second["slug"]) == ("my-team", "my-team-1")
    conforms(schemas.WorkspaceResponse, first, second, *await client.list_workspaces())

    await client.update_workspace(first["id"], name="Renamed", settings={"theme": "dark"})
    updated = await client.get_workspace(first["id"])
    assert (updated["name"], updated["settings"]) == ("Renamed", {"theme": "dark"})

    await client.delete_workspace(first["id"])
    await fails(403, client.get_workspace(first["id"]))
    assert (await client.create_workspace("My Team"))["slug"] == "my-team"


async def check_members(client, workspace):
    await fails(404, client.add_member(workspace, "stranger"))
    conforms(schemas.MemberResponse, await client.add_member(workspace, "bob"))
    conforms(schemas.MemberResponse, await client.update_member_role(workspace, "bob", "admin"))

    members = await client.list_members(workspace)
    conforms(schemas.MemberResponse, *members)
    assert {m["user_id"]: m["role"] for m in members} == {"anna": "owner", "bob": "admin"}

    await client.remove_member(workspace, "bob")
    assert len(await client.list_members(workspace)) == 1


async def check_projects(client, workspace):
    project = (await client.create_project(workspace, "Sprint 1"))["id"]
    await client.update_project(workspace, project, title="Sprint 2", lead_type="member", lead_id="anna")
    updated = await client.get_project(workspace, project)
    assert (updated["title"], updated["lead_id"]) == ("Sprint 2", "anna")
    conforms(schemas.ProjectResponse, updated, *await client.list_projects(workspace))
    assert await client.get_project_stats(workspace, project) == {"total": 0, "by_status": {}}

    await client.delete_project(workspace, project)
    assert await client.list_projects(workspace) == []


async def check_activity(client, workspace):
    conforms(schemas.ActivityLogResponse, *await client.list_workspace_activity(workspace))
    assert len(await client.list_workspace_activity(workspace, limit=1, offset=0)) == 1


async def check_unsupported(client, workspace):
    await fails(404, client.register("anna@lab.example", "password"))
    await fails(404, client.login("anna@lab.example", "password"))
    await fails(404, client.list_issues(workspace, status="todo"))
    await fails(404, client.create_issue(workspace, "Bug"))
    await fails(404, client.create_label(workspace, "bug"))
    await fails(404, client.list_agents(workspace))


async def check_prefix(workspace):
    client = PlatformClient(f"{url}/w/{workspace}", token=key)
    assert [w["id"] for w in await client.list_workspaces()] == [workspace]
    await fails(403, client.create_workspace("Another"))


async def main():
    await fails(401, PlatformClient(url, token="wrong").get_me())

    async with PlatformClient(url, token=key) as client:
        conforms(schemas.UserResponse, await client.get_me())
        await check_workspaces(client)

        workspace = (await client.create_workspace("Research"))["id"]
        await check_members(client, workspace)
        await check_projects(client, workspace)
        await check_activity(client, workspace)
        await check_unsupported(client, workspace)
        await check_prefix(workspace)


asyncio.run(main())
