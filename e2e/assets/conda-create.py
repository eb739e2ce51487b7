"""Does what `conda create` does, with conda's own library py-rattler. See src/conda.rs."""

import argparse
import asyncio
import os

import rattler


async def create(arguments):
    records = await rattler.solve(
        [arguments.channel],
        [arguments.package],
        gateway=rattler.Gateway(os.environ["RATTLER_CACHE_DIR"]),
        virtual_packages=rattler.VirtualPackage.detect(),
    )
    if arguments.no_deps:
        requested = rattler.MatchSpec(arguments.package)
        records = [record for record in records if requested.matches(record)]
    await rattler.install(records, arguments.prefix, show_progress=False)


parser = argparse.ArgumentParser()
parser.add_argument("command", choices=["create"])
parser.add_argument("package")
parser.add_argument("--channel", required=True)
parser.add_argument("--prefix", required=True)
parser.add_argument("--no-deps", action="store_true")
asyncio.run(create(parser.parse_args()))
# Skips the interpreter's shutdown, in which a thread of a native library can abort the process.
os._exit(0)
