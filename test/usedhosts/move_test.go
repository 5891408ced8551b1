package usedhosts

import (
	"strings"
	"testing"
)

const (
	stopBerthd = "systemctl stop berthd\n"
	useBigDisk = `sed -i 's|^data_dir =.*|data_dir = "/mnt/big/berth"|' /etc/berth/berthd.toml` + "\n"
	cachedJob  = "berth run --image demo:latest --storage 64MiB --cache models -- "
)

// moves lists the ways in which operators move the data directory. Each starts with berthd running.
var moves = []struct{ name, script string }{
	{"setting only", useBigDisk},
	{"mv", stopBerthd + "mv /var/lib/berth /mnt/big/ || true\n" + useBigDisk}, // mv can't remove mount points
	{"rename", stopBerthd + "mv /var/lib/berth /var/lib/moved\n" + set("data_dir", `"/var/lib/moved"`)},
	{"cp", stopBerthd + "cp -a /var/lib/berth /mnt/big/\n" + useBigDisk},
	// rsync exits with 24 if a file is deleted before it's copied, as the last container's snapshot may be.
	{"rsync while berthd runs", "rsync -a /var/lib/berth /mnt/big/ || [ $? = 24 ]\n" + useBigDisk},
	{"symlink", stopBerthd + `cp -a /var/lib/berth /mnt/big/ && mv /var/lib/berth /var/lib/old
		ln -s /mnt/big/berth /var/lib/berth`},
	{"bind mount", stopBerthd + "cp -a /var/lib/berth /mnt/big/ && mount --bind /mnt/big/berth /var/lib/berth"},
	{"empty disk on top", "mount $(new-disk 1T) /var/lib/berth"},
}

// startBox starts berthd and an instance that has a file on its volume.
func (m *machine) startBox() {
	m.Helper()
	m.run(bigDisk + "systemctl start berthd")
	m.settle()
	m.run(`berth image import image.tar
		berth up box --image demo:latest --storage 256MiB -- sleep 1000000`)
	m.write("first")
}

// write adds a line to a file on the instance's volume.
func (m *machine) write(line string) {
	m.Helper()
	m.run("berth exec box -- sh -c 'echo " + line + " >>/notes'")
}

// wantNotes waits for the instance to run, and checks its file.
func (m *machine) wantNotes(lines string) {
	m.Helper()
	out := m.run(`berth start box >/dev/null 2>&1 || true
		for i in $(seq 200); do berth exec box -- true >/dev/null 2>&1 && break; sleep 0.3; done
		berth exec box -- cat /notes`)
	if got := strings.Join(strings.Fields(out), " "); got != lines {
		m.Fatalf("the instance's file has %q, want %q", got, lines)
	}
}

func (m *machine) wantRefusal(says string) {
	m.Helper()
	out, err := m.try("systemctl restart berthd")
	if err == nil || !strings.Contains(out, says) {
		m.Fatalf("berthd doesn't refuse to start with %q: %s", says, out)
	}
}

func TestMoveIdleNode(t *testing.T) {
	for _, move := range moves {
		t.Run(move.name, func(t *testing.T) {
			m := newMachine(t, "200G")
			m.startBox()
			m.run(cachedJob + "touch /root/.cache/model")
			m.run("berth stop box --wait; while grep -q /volumes/mounts/ /proc/mounts; do sleep 0.2; done")

			m.run(move.script)
			m.run("systemctl restart berthd")
			m.wantQuiet()
			m.wantNotes("first")
			m.run(cachedJob + "test -e /root/.cache/model")

			if count := m.run("pgrep -cx containerd"); count != "1\n" {
				t.Errorf("number of containerds: %s", count)
			}
		})
	}
}

// TestMoveAfterCrash moves the data directory while an unused cache is still mounted.
func TestMoveAfterCrash(t *testing.T) {
	m := newMachine(t, "200G")
	m.startBox()
	m.run(cachedJob + "touch /root/.cache/model")
	m.run(`berth stop box --wait
		while grep -q -e /volumes/mounts/ -e '/caches/mounts/[^ ]* ext4 rw' /proc/mounts; do sleep 0.2; done
		kill -KILL $(cat /run/berthd.pid)
		grep /caches/mounts/ /proc/mounts`)

	m.run(useBigDisk + "systemctl restart berthd")
	m.wantNotes("first")
	m.run(cachedJob + "test -e /root/.cache/model")
}

func TestMoveBusyNode(t *testing.T) {
	for _, move := range moves {
		t.Run(move.name, func(t *testing.T) {
			m := newMachine(t, "200G")
			m.startBox()
			m.run("sync")

			m.run(move.script)
			m.wantRefusal("containers are still using")
			m.followAdvice("data-dir", "containers are still using")
			m.wantQuiet()
			m.wantNotes("first")
		})
	}
}

// TestMoveKeepsLaterWrites copies the data directory early, as one does to keep the downtime short.
func TestMoveKeepsLaterWrites(t *testing.T) {
	for name, switchOver := range map[string]string{
		"setting": useBigDisk,
		"symlink": stopBerthd + "mv /var/lib/berth /var/lib/berth.old && ln -s /mnt/big/berth /var/lib/berth",
	} {
		t.Run(name, func(t *testing.T) {
			m := newMachine(t, "200G")
			m.startBox()
			m.run("rsync -a /var/lib/berth /mnt/big/")
			m.write("second")

			m.run(switchOver)
			m.followAdvice("data-dir", "containers are still using")
			m.wantNotes("first second")
		})
	}
}

// TestBigDiskIsNotMounted checks that berthd starts neither empty nor from the copy beneath the mount point.
func TestBigDiskIsNotMounted(t *testing.T) {
	for _, c := range []struct{ name, mountPoint, move, says string }{
		{"setting", "/mnt/disk", set("data_dir", `"/mnt/disk/berth"`), "is empty or missing"},
		{"symlink", "/mnt/disk", "mkdir /mnt/disk/berth; mv /var/lib/berth/* /mnt/disk/berth; rmdir /var/lib/berth\n" +
			"ln -s /mnt/disk/berth /var/lib/berth", "is empty or missing"},
		{"on top", "/var/lib/berth", "", "is an outdated copy"},
	} {
		t.Run(c.name, func(t *testing.T) {
			const shutDown = stopBerthd + "berthd clear\n"
			m := newMachine(t, "200G")
			m.startBox()
			m.run(shutDown + "mkdir -p " + c.mountPoint + `
				echo "$(new-disk 1T) ` + c.mountPoint + ` ext4 nofail" >>/etc/fstab
				mount ` + c.mountPoint + "\n" + c.move + "\nsystemctl start berthd")
			m.wantNotes("first")
			m.write("second")

			m.run(shutDown + "umount " + c.mountPoint)
			m.wantRefusal(c.says)
			m.followAdvice("data-dir", "isn't mounted")
			m.wantQuiet()
			m.wantNotes("first second")
		})
	}
}

// TestFirstHourStartsOver replaces a data directory that has never been used with an empty one.
func TestFirstHourStartsOver(t *testing.T) {
	m := newMachine(t, "200G")
	m.run(bigDisk + "systemctl start berthd")
	m.settle()
	m.run(stopBerthd + `rm -r /var/lib/berth && mkdir /mnt/big/berth && ln -s /mnt/big/berth /var/lib/berth
		systemctl start berthd`)
	m.wantQuiet()
	m.check(m.runJob())
}
