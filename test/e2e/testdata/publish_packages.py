"""Publishes tiny packages below the given directory, which already has an index and a conda channel.

Each package exists in two versions, and each version in two builds: one in the usual index and channel, and another
with the same name and version in a second index and channel. The module's BUILD says which one is installed.
"""

import hashlib
import io
import json
import sys
import tarfile
from pathlib import Path

from wheel.wheelfile import WheelFile

ROOT = Path(sys.argv[1])
DEPENDENCIES = {"alpha": ["delta"], "beta": [], "gamma": [], "delta": []}
SOURCES = {"usual": ("index", "conda/conda-forge"), "other": ("other-index", "conda/other")}


def publish_wheel(index, name, version, code):
    filename = f"{name}-{version}-py3-none-any.whl"
    project = index / name
    project.mkdir(parents=True, exist_ok=True)

    info = f"{name}-{version}.dist-info/"
    requires = "".join(f"Requires-Dist: {dependency}\n" for dependency in DEPENDENCIES[name])
    with WheelFile(project / filename, "w") as wheel:
        wheel.writestr(name + ".py", code)
        wheel.writestr(info + "METADATA", f"Metadata-Version: 2.1\nName: {name}\nVersion: {version}\n{requires}")
        wheel.writestr(info + "WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n")

    with open(project / "index.html", "a") as page:
        print(f'<a href="{filename}">{filename}</a>', file=page)


def publish_conda(channel, name, version, code):
    archive = channel / "noarch" / f"{name}-{version}-0.tar.bz2"
    archive.parent.mkdir(parents=True, exist_ok=True)

    module = f"site-packages/{name}.py"
    record = {"name": name, "version": version, "build": "0", "build_number": 0, "subdir": "noarch", "noarch": "python"}
    record["depends"] = ["python", *DEPENDENCIES[name]]
    files = {
        module: code,
        "info/index.json": json.dumps(record),
        "info/files": module,
        "info/paths.json": json.dumps({"paths_version": 1, "paths": [{"_path": module, "path_type": "hardlink"}]}),
        "info/link.json": json.dumps({"package_metadata_version": 1, "noarch": {"type": "python"}}),
    }
    with tarfile.open(archive, "w:bz2") as tar:
        for path, text in files.items():
            member = tarfile.TarInfo(path)
            member.size = len(text)
            tar.addfile(member, io.BytesIO(text.encode()))

    content = archive.read_bytes()
    record.update(size=len(content), md5=hashlib.md5(content).hexdigest(), sha256=hashlib.sha256(content).hexdigest())
    listing = archive.with_name("repodata.json")
    repodata = json.loads(listing.read_text()) if listing.exists() else {"info": {"subdir": "noarch"}, "packages": {}}
    repodata["packages"][archive.name] = record
    listing.write_text(json.dumps(repodata))


for source, (index, channel) in SOURCES.items():
    for name in DEPENDENCIES:
        for version in "1", "2":
            code = f"BUILD = '{source} {version}'\n"
            publish_wheel(ROOT / index, name, version, code)
            publish_conda(ROOT / channel, name, version, code)
