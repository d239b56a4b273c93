"""conda.py PREFIX CHANNEL SPEC...: installs conda packages with rattler, on machines without micromamba."""

import asyncio
import sys

import rattler


async def main(prefix, channel, *specs):
    machine = rattler.VirtualPackage.detect()
    records = await rattler.solve([channel], specs, virtual_packages=machine)
    await rattler.install(records, target_prefix=prefix, show_progress=False)


asyncio.run(main(*sys.argv[1:]))
