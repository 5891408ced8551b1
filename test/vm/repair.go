package main

import (
	"context"
	"errors"
	"os"
	"path/filepath"

	"golang.org/x/crypto/ssh"

	"berth/gpu/gputest"
)

// installDriver is a script that replaces the simulated GPUs by the stubs of NVIDIA's driver in /opt/stub, also for later
// boots. test/support/hosts/driver.sh explains the mounts. The node of GPU 1 has the numbers of /dev/null, so that a process can
// open the node without a kernel driver.
const installDriver = `cd /opt/stub
mkdir -p procfs proc/nvidia
echo 'NVRM version: NVIDIA UNIX x86_64 Kernel Module  550.54.15  Tue Mar  5 22:23:56 UTC 2024' > proc/nvidia/version
echo event_poll_ms=250 > control
libs=/usr/lib/x86_64-linux-gnu
install -D -t $libs/nvidia/current libnvidia-ml.so.1 libcuda.so.550.54.15
ln -s nvidia/current/libnvidia-ml.so.1 $libs/libnvidia-ml.so.1
install nvidia-smi /usr/local/bin/
cat > load <<E
mount -t proc proc /opt/stub/procfs
mount --bind /opt/stub/proc /proc/driver
rm -f /dev/nvidia*
mknod -m 666 /dev/nvidiactl c 195 255
mknod -m 666 /dev/nvidia-uvm c 507 0
mknod -m 666 /dev/nvidia-uvm-tools c 507 1
mknod -m 666 /dev/nvidia0 c 195 0
mknod -m 666 /dev/nvidia1 c 1 3
E
cd /etc/systemd/system
printf '[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/bin/sh -e /opt/stub/load\n' > stub-driver.service
printf '[Service]\nType=exec\nStandardInput=file:/dev/nvidia1\nExecStart=/bin/sleep infinity\n' > holder.service
printf '[Unit]\nRequires=holder.service\n[Service]\nExecStart=/bin/sleep infinity\n' > exporter.service
sed -i 's|BERTH_SIMULATE_GPUS=.* BERTH_SIMULATE_STEADY=true|STUB_DIR=/opt/stub BERTH_GPU_HEALTH_CHECK=false|' berthd.service.d/gpus.conf
printf '[Unit]\nWants=stub-driver.service\nAfter=stub-driver.service\n' > berthd.service.d/driver.conf
systemctl daemon-reload
systemctl restart berthd
sync`

// gpu0 and gpu1 are the GPUs of the stub.
const (
	gpu0 = "GPU-00000000-0000-0000-0000-000000000000"
	gpu1 = "GPU-00000000-0000-0000-0000-000000000001"
)

// useStubDriver moves the instance box to GPU 0 of the stub.
func useStubDriver(ctx context.Context, h *hostTest) (err error) {
	nvml, cuda, smi := filepath.Join(h.dir, "libnvidia-ml.so.1"), filepath.Join(h.dir, "libcuda.so.550.54.15"), filepath.Join(h.dir, "nvidia-smi")
	if err := errors.Join(gputest.BuildNVML(ctx, nvml), gputest.BuildCUDA(ctx, cuda, ""), os.WriteFile(smi, []byte(gputest.SMIStub), 0o600)); err != nil {
		return err
	}
	if _, err := h.sh(ctx, "mkdir -m 755 /opt/stub; berth stop box --wait --timeout 120s"); err != nil {
		return err
	}
	for _, file := range []string{nvml, cuda, smi} {
		if err := h.upload(ctx, file, "/opt/stub/"+filepath.Base(file)); err != nil {
			return err
		}
	}
	if _, err := h.sh(ctx, "%s", installDriver); err != nil {
		return err
	}
	if err := h.eventually(ctx, 3*minute, `"state": "free"`, "berth admin device get %s -o json", gpu1); err != nil {
		return err
	}
	if _, err := h.sh(ctx, "berth admin device drain %[1]s; berth start box --wait --timeout 180s; berth admin device enable %[1]s", gpu1); err != nil {
		return err
	}
	h.pid, err = h.containerPID(ctx, "box")
	return err
}

// breakGPU makes the driver report an Xid error of a GPU, and waits for the fault.
func (h *hostTest) breakGPU(ctx context.Context, uuid string, index, xid int) error {
	if _, err := h.sh(ctx, "cd /opt/stub; echo 8 %d %d 4294967295 4294967295 > next; mv next event", xid, index); err != nil {
		return err
	}
	return h.eventually(ctx, 2*minute, `"reason": "xid_`, "berth admin device get %s -o json", uuid)
}

// resetGPU resets GPU 1 from inside the sandbox of berthd's unit. A service holds the GPU, and another service depends on
// that service.
func resetGPU(ctx context.Context, h *hostTest) error {
	const hold = `systemctl start holder exporter
echo 'if systemctl is-active --quiet holder; then echo In use by another client; exit 255; fi' > /opt/stub/on-reset`
	if _, err := h.sh(ctx, "%s", hold); err != nil {
		return err
	}
	if err := h.breakGPU(ctx, gpu1, 1, 119); err != nil {
		return err
	}
	const refused = `before=$(systemctl show -p MainPID --value holder)
if berth admin device repair berth-vm/1 2>&1; then exit 1; fi
[ $before = $(systemctl show -p MainPID --value holder) ]`
	if err := h.expect(ctx, "--stop holder.service,exporter.service", "%s", refused); err != nil {
		return err
	}
	if err := h.expect(ctx, "health check passed after the reset", "berth admin device repair berth-vm/1 --stop holder,exporter"); err != nil {
		return err
	}
	if err := h.expect(ctx, "active active 1",
		"echo $(systemctl is-active holder exporter | grep -x active) $(grep -c gpu-reset /opt/stub/smi-calls)"); err != nil {
		return err
	}
	return h.checkSameContainer(ctx)
}

// rebootForRepair lets GPU 0 fall off the bus, and waits until berth has rebooted the host and has tested the GPU.
func (h *hostTest) rebootForRepair(ctx context.Context) error {
	if err := h.breakGPU(ctx, gpu0, 0, 79); err != nil {
		return err
	}
	// The reboot may end the connection before the command has ended. Only an exit status is an error.
	if _, err := h.sh(ctx, "berth admin device repair berth-vm/0 --reboot --now --detach"); errors.As(err, new(*ssh.ExitError)) {
		return err
	}
	if err := errors.Join(h.waitForShutdown(ctx), h.boot(ctx)); err != nil {
		return err
	}
	return h.eventually(ctx, 6*minute, "health check passed after the reboot", "berth admin device get %s", gpu0)
}
