"""Exits in the middle of a run, without ending it."""

import asyncio
import os

from example import connect_to_berth


async def main():
    async with connect_to_berth().run(user_id="alice"):
        os._exit(0)


asyncio.run(main())
