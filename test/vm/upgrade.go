package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"berth/api/client"
	"berth/model"
	"berth/test/releases"
)

// releasedPackage returns the path of the latest release's package.
func releasedPackage(ctx context.Context) (string, error) {
	release, err := releases.Latest()
	if err != nil {
		return "", err
	}
	logf("the hosts begin with the package of %s; its build can take minutes", release.Version)
	return release.Package(ctx)
}

// notebooks are the names of the instances with Jupyter on the first host.
var notebooks = []string{"nb-1", "nb-2"}

// notebookTimeout is how long Jupyter may take to start under emulation.
const notebookTimeout = 15 * time.Minute

// notebookTemplate has no probe, because the start of Jupyter in software emulation can take longer than a probe waits.
const notebookTemplate = `{"name": "notebook", "image": "jupyter:latest", "kind": "interactive", "volume_path": "/home/jovyan", "stop_grace_seconds": 5,
"command": ["jupyter", "notebook", "--ip=127.0.0.1", "--port=8888", "--no-browser", "--allow-root", "--NotebookApp.token=", "--NotebookApp.disable_check_xsrf=True"]}`

// askJupyter is a script that calls Jupyter's kernels API. Its arguments are an instance's name and an HTTP method: GET
// lists the kernels, and POST starts one. It sleeps first, so that polling doesn't take the CPU away from Jupyter.
const askJupyter = "sleep 15; berth exec %s -- curl -fsS -X %s http://127.0.0.1:8888/api/kernels"

// preloadJupyter imports the Jupyter image into the disk in dir before the first boot, using the package's containerd.
// Under emulation, the import takes over 15 minutes.
func preloadJupyter(ctx context.Context, dir string) error {
	const script = `mount -o loop disk.img root
mount -t tmpfs run /run
PATH=$PWD/root/usr/libexec/berth:$PWD/root/usr/lib/berth:$PATH
mkdir -m 711 root/var/lib/berth/containerd
containerd --config /dev/null --root "$PWD/root/var/lib/berth/containerd/root" &
trap 'kill $!; wait; umount root' EXIT
timeout 60 sh -c 'until ctr version >/dev/null 2>&1; do sleep 0.2; done'
export CONTAINERD_NAMESPACE=berth
ctr images import --local "$0"
ctr images tag --local jupyter:latest docker.io/library/jupyter:latest
ctr images rm jupyter:latest`

	image, err := filepath.Abs("build/jupyter.tar")
	if err != nil {
		return err
	}

	cmd := exec.CommandContext(ctx, "unshare", "--mount", "bash", "-euc", script, image) // image becomes $0
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("preload the Jupyter image (make jupyter-image builds it): %w\n%s", err, out)
	}
	return nil
}

// startNotebooks starts the notebooks on the first host, each with one running kernel.
func startNotebooks(ctx context.Context, c *cluster) error {
	h := c.hosts[0]
	const checkReady = `berth admin node get %s -o json | grep '"ready": true'`
	if err := h.eventually(ctx, recoveryTimeout, `"ready": true`, checkReady, h.name); err != nil {
		return err
	}

	if _, err := h.shWithInput(ctx, strings.NewReader(notebookTemplate), "berth template create -f -"); err != nil {
		return err
	}
	for _, name := range notebooks {
		const up = "berth up -d %s --template notebook --gpus 1 --cpus 1 --memory 384MiB --storage 128MiB"
		if _, err := h.sh(ctx, up, name); err != nil {
			return err
		}
	}

	// Wait until Jupyter answers with an empty list of kernels, and then start one.
	for _, name := range notebooks {
		if err := h.eventually(ctx, notebookTimeout, "[]", askJupyter, name, "GET"); err != nil {
			return err
		}
		if err := h.eventually(ctx, notebookTimeout, `"id"`, askJupyter, name, "POST"); err != nil {
			return err
		}
	}
	return nil
}

// describeNotebooks returns a line for each notebook with its run, its container's PID and its kernels' IDs. The text
// changes if anything has restarted.
func (h *server) describeNotebooks(ctx context.Context) (string, error) {
	var all []string
	for _, name := range notebooks {
		if err := h.eventually(ctx, notebookTimeout, `"id"`, askJupyter, name, "GET"); err != nil {
			return "", err
		}

		kernels, kernelsErr := h.sh(ctx, askJupyter+` | grep -o '"id": *"[^"]*"'`, name, "GET")
		run, runErr := h.instanceField(ctx, name, "run")
		pid, pidErr := h.containerPID(ctx, name)
		if err := errors.Join(kernelsErr, runErr, pidErr); err != nil || pid == "" {
			return "", errors.Join(err, fmt.Errorf("%s has no process or no kernel", name))
		}
		all = append(all, fmt.Sprintf("%s: run %s, process %s, kernels %s", name, run, pid, kernels))
	}
	return strings.Join(all, "\n"), nil
}

// upgradeHosts upgrades the hosts one at a time under load, as docs/operators/upgrade.md describes. It checks that the
// notebooks keep running.
func upgradeHosts(ctx context.Context, c *cluster) error {
	before, err := c.hosts[0].describeNotebooks(ctx)
	if err != nil {
		return err
	}

	var servers []*client.Client
	for _, h := range c.hosts {
		servers = append(servers, h.api)
	}
	c.load = startLoad(ctx, servers)

	for _, h := range c.hosts {
		if err := c.upgradeHost(ctx, h); err != nil {
			return fmt.Errorf("%s: %w", h.name, err)
		}
	}

	after, err := c.hosts[0].describeNotebooks(ctx)
	if err != nil {
		return err
	}
	if after != before {
		return fmt.Errorf("the notebooks were\n%s\nand are\n%s", before, after)
	}
	logf("before and after the upgrade:\n%s", after)
	return c.load.checkServers(ctx)
}

// upgradeHost installs the package under test on a host, and waits until the host is back with the new version.
func (c *cluster) upgradeHost(ctx context.Context, h *server) error {
	if err := h.upload(ctx, c.next, "/root/next.deb"); err != nil {
		return err
	}

	// Use dpkg, because the version of an untagged commit sorts below all releases, and apt would refuse to downgrade.
	const install = `old=$(systemctl show -p MainPID --value berthd)
DEBIAN_FRONTEND=noninteractive dpkg -i /root/next.deb
sync
[ "$(systemctl show -p MainPID --value berthd)" != "$old" ] && echo restarted`
	if err := h.expect(ctx, "restarted", "%s", install); err != nil {
		return err
	}

	version, err := h.sh(ctx, "berthd version | sed -n 's/^berthd //p'")
	if err != nil {
		return err
	}
	hasNewVersion := func(all []model.Server) error {
		for _, s := range all {
			if s.Name == h.name && s.Version == version {
				return nil
			}
		}
		return fmt.Errorf("the server doesn't have version %s: %+v", version, all)
	}
	if err := c.waitForServers(ctx, recoveryTimeout, hasNewVersion); err != nil {
		return err
	}
	return c.waitForVoters(ctx)
}

// deleteNotebooks deletes the notebooks, which frees the CPU for later steps.
func deleteNotebooks(ctx context.Context, c *cluster) error {
	_, err := c.hosts[0].sh(ctx, "berth rm %s --yes --wait", strings.Join(notebooks, " "))
	return err
}
