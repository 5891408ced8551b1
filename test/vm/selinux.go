package main

import (
	"context"
	"errors"
)

// The second host is as close to RHEL as Debian's packages allow: SELinux enforces Debian's default policy, and rpm
// installs berth.
var (
	selinuxInstallSteps = []step[*hostTest]{
		{"another Debian boots, with SELinux enforcing", bootWithSELinux},
		{"rpm installs the package; berthd is ready", installRPM},
		{"with SELinux, an instance runs", startBox},
	}
	selinuxSteps = []step[*hostTest]{
		{"with SELinux, the container has its limits", checkLimitsInside},
		{"with SELinux, berthd saves an image", saveImage},
		{"with SELinux, berthd repairs a volume", repairVolume},
		{"with SELinux, rpm -e restores the host, and a new installation brings the data back",
			removeAndReinstall("rpm --erase berth", rpmInstall)},
		{"SELinux has denied berth nothing", checkDenials},
		{"the doctor finds the SELinux label of /usr/lib on containerd, and its advice fixes it", mislabel},
	}
)

// rpmInstall doesn't check dependencies, because Debian's rpm doesn't know the packages of dpkg.
const rpmInstall = "rpm --install --nodeps /root/berth.rpm"

func bootWithSELinux(ctx context.Context, h *hostTest) error {
	h.kernelArgs = "security=selinux enforcing=1"
	if err := h.boot(ctx); err != nil {
		return err
	}
	if err := h.expect(ctx, "Enforcing", "getenforce"); err != nil {
		return err
	}
	return h.takeSnapshot(ctx)
}

func installRPM(ctx context.Context, h *hostTest) error {
	rpm, err := newestPackage("build/berth-*.rpm", "make rpm")
	if err != nil {
		return err
	}
	if err := h.upload(ctx, rpm, "/root/berth.rpm"); err != nil {
		return err
	}
	if _, err := h.sh(ctx, rpmInstall); err != nil {
		return err
	}
	return h.eventually(ctx, minute, "ok", "curl -fsS 127.0.0.1:7180/readyz && echo ok")
}

// checkDenials checks that SELinux has logged no denial for berth's programs. It ignores nnp_transition, which is
// expected: NoNewPrivileges in berthd's unit makes nft and mkfs run in berthd's domain instead of their own.
func checkDenials(ctx context.Context, h *hostTest) error {
	const denials = `journalctl --output cat --grep 'avc: +denied' |
grep -E 'berth|containerd|runc|initrc_t' | grep -v nnp_transition || true`
	return h.expectSilence(ctx, "", denials)
}

// mislabel gives berth's programs the wrong SELinux label, which makes containerd run in the wrong domain (init_t). It
// checks that the doctor suggests a fix, and that the fix works.
func mislabel(ctx context.Context, h *hostTest) error {
	const (
		damage      = "chcon --recursive --type lib_t /usr/libexec/berth; systemctl restart berth-containerd"
		advice      = "restorecon -RF /usr/libexec/berth && systemctl try-restart berth-containerd"
		printDomain = "; ps -o label= -C containerd"
	)

	if err := h.expect(ctx, ":init_t:", damage+printDomain); err != nil {
		return err
	}
	if err := h.eventually(ctx, minute, advice, "berth admin doctor"); err != nil {
		return err
	}
	if err := h.expect(ctx, ":initrc_t:", advice+printDomain); err != nil {
		return err
	}
	return errors.Join(
		h.eventually(ctx, minute, "SELinux is enforcing", "berth admin doctor"),
		h.checkSameContainer(ctx),
	)
}
