# An mmdebstrap hook that adds Python's packaging tools to the root filesystem in $1, along with a package index and a
# conda channel, so that containers can install packages offline.
set -eu
mkdir "$1/build"
cp "$(command -v micromamba)" /etc/ssl/certs/ca-certificates.crt "$1/build"
chroot "$1" env HOME=/build bash -eu <<'CHROOT'
export {SSL_CERT_FILE,CURL_CA_BUNDLE,REQUESTS_CA_BUNDLE,MAMBA_SSL_VERIFY}=/build/ca-certificates.crt
create() { /build/micromamba create --yes --quiet --override-channels --channel conda-forge "$@"; }
# The version is the default of berth init. Since Python 3.13, pip no longer brings wheel, which the repacking needs.
create --root-prefix /build/tools --prefix /opt/conda python=3.14 pip wheel conda python-uv poetry jupyterlab
# The channel has a different Python version, so tests can tell a project's Python from the image's.
create --root-prefix /build/channel --prefix /build/python --no-pyc python=3.11 pip ipykernel hatchling editables poetry-core humanize
# The channel also has pixi, which a setup installs, and the image's Python version, which a project can switch to.
create --root-prefix /build/channel --prefix /build/more --no-pyc python=3.14 pip ipykernel pixi
# uv can't download another version of Python offline, but it finds one in PATH.
create --root-prefix /build/channel --prefix /opt/python3.11 --no-pyc --always-copy python=3.11
ln -s /opt/python3.11/bin/python3.11 /usr/local/bin

/opt/conda/bin/python - <<'PYTHON'
import json
from importlib.metadata import distribution, distributions
from pathlib import Path

from wheel.wheelfile import WheelFile


def publish(dist, tag):
    """Repacks an installed package as a wheel, so the image needs nothing from PyPI."""
    name = dist.name.lower().replace("-", "_")
    project, info = Path("/srv/index", name.replace("_", "-")), f"{name}-{dist.version}.dist-info/"
    project.mkdir(parents=True, exist_ok=True)
    filename = f"{name}-{dist.version}-{tag}.whl"
    with WheelFile(project / filename, "w") as wheel:
        for top in {file.parts[0] for file in dist.files or []} - {"..", "__pycache__"}:
            top = Path(dist.locate_file(top))
            for file in [top, *top.rglob("*")]:
                if file.is_file() and file.suffix != ".pyc" and not top.name.endswith("-info"):
                    wheel.write(file, str(file.relative_to(top.parent)))
        wheel.writestr(info + "METADATA", dist.read_text("METADATA") or dist.read_text("PKG-INFO"))
        wheel.writestr(info + "entry_points.txt", dist.read_text("entry_points.txt") or "")
        wheel.writestr(info + "WHEEL", f"Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: {tag}\n")
    with open(project / "index.html", "a") as page:
        print(f'<a href="{filename}">{filename}</a>', file=page)


for dist in distributions(path=["/build/python/lib/python3.11/site-packages"]):
    if any(file.suffix == ".so" for file in dist.files or []):
        publish(dist, "cp311-none-any")
        publish(distribution(dist.name), "cp314-none-any")
    else:
        publish(dist, "py3-none-any")

cache = Path("/build/channel/pkgs")
records = [json.loads(file.read_text()) for file in cache.rglob("repodata_record.json")]
for subdir in {record["subdir"] for record in records}:
    channel = Path("/srv/conda/conda-forge", subdir)
    channel.mkdir(parents=True)
    repodata = {"info": {"subdir": subdir}, "packages": {}, "packages.conda": {}}
    for record in records:
        if record["subdir"] == subdir:
            name = record["fn"]
            next(cache.rglob(name)).rename(channel / name)
            entry = {key: value for key, value in record.items() if key not in ("url", "channel")}
            repodata["packages.conda" if name.endswith(".conda") else "packages"][name] = entry
    (channel / "repodata.json").write_text(json.dumps(repodata))
PYTHON

echo /opt/conda/lib >/etc/ld.so.conf.d/zz-conda.conf && ldconfig # libzmq, for the repacked pyzmq
mkdir /etc/uv
printf '[global]\nindex-url = file:///srv/index\ndisable-pip-version-check = true\n' >/etc/pip.conf
printf '[[index]]\nurl = "file:///srv/index"\ndefault = true\n' >/etc/uv/uv.toml
printf 'channel_alias: file:///srv/conda\nchannels: [conda-forge]\n' >/opt/conda/.condarc
# Like the Miniforge image, activate the base environment in every interactive shell.
echo '. /opt/conda/etc/profile.d/conda.sh && conda activate base' >>/root/.bashrc
chmod -R a+rX /srv
rm -rf /build
CHROOT
