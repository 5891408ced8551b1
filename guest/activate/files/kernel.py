"""Runs a Jupyter kernel in the active environment, borrowing Jupyter's ipykernel if the environment has none."""

import atexit
import importlib.util
import os
import re
import shutil
import subprocess
import sys
import tempfile


def lend(directory):
    """Links ipykernel and its dependencies into directory. This Python's other packages must stay invisible."""
    from importlib import metadata

    def link(source):
        name = os.path.join(directory, os.path.basename(source))
        if os.path.exists(source) and not os.path.lexists(name):
            os.symlink(source, name)

    # Linux distributions strip dependencies from the metadata, so also see what gets imported.
    preloaded = set(sys.modules)
    import ipykernel.kernelapp  # noqa: F401

    for name in set(sys.modules) - preloaded:
        package = re.match(r".*/(site|dist)-packages/[^/]+", getattr(sys.modules[name], "__file__", None) or "")
        if package:
            link(package.group())

    pending, seen = ["ipykernel"], set()
    while pending:
        name = re.match(r"[\w.-]+", pending.pop()).group().lower().replace("-", "_")
        if name in seen:
            continue
        seen.add(name)
        try:
            dist = metadata.distribution(name)
        except metadata.PackageNotFoundError:  # only required on another platform
            continue
        pending += [r for r in dist.requires or [] if not re.search(r"extra\s*==", r)]
        for entry in {name, name + ".py"} | {file.parts[0] for file in dist.files or []}:
            link(str(dist.locate_file(entry)))


def find_lender(directory):
    """Returns the first Python that can fill directory, starting with the one that runs Jupyter."""
    with open("/proc/%d/cmdline" % os.getppid()) as parent:
        candidates = [parent.read().split("\0")[0]] + [os.path.join(d, "python3") for d in os.get_exec_path()]
    for python in candidates:
        if os.path.basename(python).startswith("python") and os.access(python, os.X_OK):
            if subprocess.call([python, __file__, "--lend", directory], stderr=subprocess.DEVNULL) == 0:
                return python


def refuse(reason):
    """Runs a kernel that fails every cell. If the kernel just exited, the reason would only reach Jupyter's log."""
    from ipykernel.kernelapp import IPKernelApp
    from ipykernel.kernelbase import Kernel

    class Refusal(Kernel):
        implementation, implementation_version, banner = "berth", "1", reason
        language_info = {"name": "python", "file_extension": ".py"}

        async def do_execute(self, *args, **kwargs):
            error = {"ename": "ModuleNotFoundError", "evalue": reason, "traceback": [reason]}
            self.send_response(self.iopub_socket, "error", error)
            return dict(error, status="error", execution_count=self.execution_count)

    IPKernelApp.launch_instance(argv=sys.argv[3:], kernel_class=Refusal)


def borrow():
    reason = "berth: the active Python (%s) has no ipykernel, and can't use Jupyter's\n" % sys.executable
    reason += "Add ipykernel to your project's dependencies, then run: berth up --pull"
    directory = tempfile.mkdtemp(prefix="berth-kernel-")
    atexit.register(shutil.rmtree, directory, True)
    lender = find_lender(directory)
    if not lender:
        sys.exit(reason)
    sys.path.append(directory)
    try:
        import ipykernel.kernelapp  # noqa: F401
    except Exception as error:  # typically built for another Python version
        print(reason, repr(error), sep="\n", file=sys.stderr, flush=True)
        shutil.rmtree(directory)
        os.execv(lender, [lender, __file__, "--refuse", reason] + sys.argv[1:])


def main():
    sys.path[:] = [entry for entry in sys.path if entry != os.path.dirname(__file__)]
    if sys.argv[1] == "--lend":
        return lend(sys.argv[2])
    if sys.argv[1] == "--refuse":
        return refuse(sys.argv[2])
    if importlib.util.find_spec("ipykernel"):
        os.execv(sys.executable, [sys.executable, "-m", "ipykernel_launcher"] + sys.argv[1:])
    borrow()
    from ipykernel.kernelapp import IPKernelApp

    IPKernelApp.launch_instance()


if __name__ == "__main__":
    main()
