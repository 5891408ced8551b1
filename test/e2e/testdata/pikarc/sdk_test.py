"""Runs Pikarc's SDK against berthd. The Go test copies the guide's example to example.py and sets the guide's prices."""

import asyncio
import contextlib
import io
import os
import unittest
from unittest import mock

import httpx
from pikarc import AsyncPikarc, PikarcBlockedError

import example

MIB = 1 << 20


def call_model(run, fn=lambda: "reply", **options):
    """Makes a call that costs $0.25."""
    return run.model_call(fn, model="gpt-4o", token_extractor=lambda _: (20_000, 20_000), **options)


async def run_example():
    with contextlib.redirect_stdout(io.StringIO()) as output:
        await example.main()
    return output.getvalue()


class SDKTest(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self):
        asyncio.get_running_loop().set_debug(False)
        self.guard = example.connect_to_berth()
        self.addAsyncCleanup(self.guard.close)
        await self.api("PATCH", "/v1/workspace/", daily_budget_usd=None, max_concurrent_runs=3)
        await self.api("POST", "/v1/workspace/kill-switch", active=False)

    async def asyncTearDown(self):
        runs = await self.api("GET", "/v1/runs/?limit=500")
        self.assertEqual([run for run in runs if run["ended_at"] is None], [], "runs still hold their slots")

    async def api(self, method, path, **body):
        response = await self.guard._http.request(method, path, json=body or None)
        return response.raise_for_status().json()

    async def assert_run(self, run, status, usd):
        found = await self.api("GET", f"/v1/runs/{run.run_id}")
        self.assertEqual((found["status"], found["total_usd"]), (status, usd))

    async def leave_budget(self, usd):
        usage = await self.api("GET", "/v1/usage/summary")
        await self.api("PATCH", "/v1/workspace/", daily_budget_usd=usage["today"]["total_usd"] + usd)

    async def test_example(self):
        self.assertEqual(await run_example(), "Hello!\n")
        [run] = await self.api("GET", "/v1/runs/?limit=1")
        self.assertEqual((run["user_id"], run["status"], run["total_usd"]), ("alice", "COMPLETED", 0.0045))

        await self.api("POST", "/v1/workspace/kill-switch", active=True)
        self.assertEqual(await run_example(), "Denied: KILL_SWITCH_ACTIVE\n")

    async def test_example_hides_the_key_from_the_sdk(self):
        with mock.patch("example.AsyncPikarc", wraps=AsyncPikarc) as constructor:
            await run_example()
        constructor.assert_called_once_with(api_key="placeholder")
        self.assertNotIn("PIKARC_API_KEY", os.environ)

    async def test_budget_denies_a_step_and_then_a_run(self):
        await self.leave_budget(1.1)
        with self.assertRaisesRegex(PikarcBlockedError, "WORKSPACE_DAILY_BUDGET_EXCEEDED"):
            async with self.guard.run("alice") as run:
                for _ in range(9):
                    await call_model(run)
        await self.assert_run(run, "FAILED", 1.25)

        with self.assertRaisesRegex(PikarcBlockedError, "WORKSPACE_DAILY_BUDGET_EXCEEDED"):
            async with self.guard.run("bob"):
                self.fail("the run was allowed")

    async def test_denied_runs_free_their_slots(self):
        for _ in range(4):
            with self.assertRaisesRegex(PikarcBlockedError, "KILL_SWITCH_ACTIVE"):
                async with self.guard.run("alice") as run:
                    await self.api("POST", "/v1/workspace/kill-switch", active=True)
                    await run.tool_call(self.fail, tool_name="search")
            await self.api("POST", "/v1/workspace/kill-switch", active=False)

    async def test_concurrency_limit(self):
        async with self.guard.run("a@example.com"), self.guard.run("auth0|17"), self.guard.run("Zoë Smith"):
            with self.assertRaisesRegex(PikarcBlockedError, "MAX_CONCURRENT_RUNS_EXCEEDED"):
                async with self.guard.run("dan"):
                    self.fail("the run was allowed")

    async def test_exception(self):
        with self.assertRaises(ZeroDivisionError):
            async with self.guard.run("alice") as run:
                await run.tool_call(lambda: 1 / 0, tool_name="calculator")
        await self.assert_run(run, "FAILED", 0)

    async def test_cancellation(self):
        calling = asyncio.Event()

        async def hang():
            calling.set()
            await asyncio.Future()

        async def app():
            async with self.guard.run("alice") as run:
                await call_model(run, hang)

        task = asyncio.create_task(app())
        await calling.wait()
        task.cancel()
        with self.assertRaises(asyncio.CancelledError):
            await task

    async def test_parallel_and_streamed_calls(self):
        async def stream():
            yield "Hel"
            yield "lo"

        async def read_stream():
            return "".join([chunk async for chunk in stream()])

        async with self.guard.run("alice") as run:
            replies = await asyncio.gather(*[call_model(run, read_stream) for _ in range(8)])
            await run.model_call(stream, model="gpt-4o")
            await run.model_call(stream, model="gpt-4o", token_extractor=lambda _: (None, 0.0))
        self.assertEqual(replies, ["Hello"] * 8)
        await self.assert_run(run, "COMPLETED", 2)

    async def test_call_outlives_its_run(self):
        started = asyncio.Event()
        run_ended = asyncio.Event()

        async def answer_late():
            started.set()
            await run_ended.wait()

        async def fail():
            await started.wait()
            raise ValueError("no answer")

        with self.assertRaises(ValueError):
            async with self.guard.run("alice") as run:
                slow_call = asyncio.create_task(call_model(run, answer_late))
                await asyncio.gather(slow_call, call_model(run, fail))
        await self.assert_run(run, "FAILED", 0)

        run_ended.set()
        await slow_call
        await self.assert_run(run, "FAILED", 0.25)

    async def test_call_after_the_end(self):
        async with self.guard.run("alice") as run:
            pass
        with self.assertRaisesRegex(PikarcBlockedError, "RUN_ALREADY_ENDED"):
            await call_model(run)

    async def test_large_payloads(self):
        schema = {}
        for _ in range(50):
            schema = {"properties": schema}
        payload = {"photo": "x" * (31 * MIB), "tool": schema}

        async with self.guard.run("alice", metadata=payload) as run:
            await asyncio.gather(*[call_model(run, input_data=payload) for _ in range(3)])
            await run.tool_call(lambda: None, tool_name="resize", input_data=payload)

            with self.assertRaisesRegex(httpx.HTTPStatusError, "413"):
                await call_model(run, input_data={"photo": "x" * (32 * MIB)})
        await self.assert_run(run, "COMPLETED", 0.75)
