package volume_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	goruntime "runtime"
	"slices"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"berth/runtime"
	"berth/runtime/volume"
	"berth/test/support/tier"
)

// debugfs changes an image as an attacker would, with correct checksums.
func debugfs(t *testing.T, image, commands string) {
	t.Helper()
	command := exec.Command("/usr/sbin/debugfs", "-w", "-f", "-", image)
	command.Stdin = strings.NewReader(strings.ReplaceAll(commands, "; ", "\n"))
	if output, err := command.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, output)
	}
}

// newAttacker returns a function that makes the volume "vol" from an empty volume and commands of debugfs.
func newAttacker(t *testing.T) (*fixture, func(commands string)) {
	f := newFixture(t)
	f.mustMount("vol", 8)
	f.mustUnmount("vol")
	clean := filepath.Join(t.TempDir(), "clean")
	must(t, os.Rename(f.image("vol"), clean))
	return f, func(commands string) {
		f.mustRemove("received")
		f.mustRemove("vol")
		must(t, exec.Command("cp", "--sparse=always", clean, f.image("vol")).Run())
		debugfs(t, f.image("vol"), commands)
	}
}

func wantRefusal(t *testing.T, attack string, err error, says string) {
	t.Helper()
	if !errors.Is(err, runtime.ErrCorrupt) || !strings.Contains(err.Error(), says) {
		t.Errorf("%s: %v, want ErrCorrupt with %q", attack, err, says)
	}
}

func TestHostileFileSystemIsRefused(t *testing.T) {
	tier.Invariant(t)
	f, forge := newAttacker(t)
	const uuid = "11111111-2222-3333-4444-555555555555"
	dir := t.TempDir()
	volume.WithUUIDLinks(t, dir)
	forge("ssv mount_opts journal_path=/dev/sda")
	must(t, os.Symlink("../../sda1", dir+"/"+uuid), os.Rename(f.image("vol"), dir+"/blocks"))
	for attack, says := range map[string]string{
		"feature inline_data":                  "features",
		"feature fast_commit":                  "features",
		"feature verity":                       "features",
		"ssv journal_dev 0x801":                "journal",
		"ssv journal_uuid " + uuid:             "journal",
		"ssv errors 3":                         "error behavior",
		"ssv mount_opts errors=panic":          "mount options",
		"ssv default_mount_opts 1":             "mount options",
		"ssv volume_name rootfs":               "label",
		"ssv uuid " + uuid:                     "UUID",
		"ssv blocks_count 2049":                "larger than its image file",
		"jo; jw -b 0 " + dir + "/blocks; jc":   "mount options", // the journal replaces the superblock
		"mkdir data; mkdir root; ln root data": "e2fsck",
		"rm .berth-volume":                     "isn't a berth volume",
		"mkdir data; ln .berth-volume data/x":  "is a link", // with a link count of 1
	} {
		forge(attack)
		wantRefusal(t, attack, f.sendTo(f, "vol"), says)
		if list := f.mustList(); len(list) != 1 {
			t.Errorf("%s: the volumes are %+v", attack, list)
		}
	}
}

func TestHostileLayoutIsNeverMounted(t *testing.T) {
	tier.Invariant(t)
	f, forge := newAttacker(t)
	victim := filepath.Join(t.TempDir(), "victim")
	writeFile(t, victim, "of the node")
	for attack, says := range map[string]string{
		"symlink data /etc":                                               `"data"`,
		"symlink results /etc":                                            `"results"`,
		"symlink root /etc":                                               `"root"`,
		"write /dev/null previous":                                        `"previous"`,
		"symlink data.new /etc":                                           `"data.new"`,
		"symlink unpacked " + victim:                                      `"unpacked"`,
		"mknod unpacked b 8 0":                                            `"unpacked"`,
		"mkdir root; symlink root/upper /etc":                             `"root/upper"`,
		"mkdir root; symlink root/work /etc":                              `"root/work"`,
		"mkdir root; cd root; mknod image p":                              `"root/image"`,
		"mkdir root; cd root; write /dev/null image; sif image size 4097": `"root/image"`,
		"mkdir root; sif root flags 0x80010":                              "protected",
		"rm .berth-volume; symlink .berth-volume " + victim:               `".berth-volume"`,
	} {
		forge(attack)
		wantRefusal(t, attack, f.sendTo(f, "vol"), says)
		wantRefusal(t, attack, f.tryMount("vol"), says)
		if len(f.mounts()) > 0 {
			t.Errorf("%s: the disk is mounted", attack)
		}
	}
	wantFile(t, victim, "of the node")
}

// e2fsck compares only the names within one block of a directory, and the kernel may find either entry.
func TestNameThatExistsTwiceIsRefused(t *testing.T) {
	f, forge := newAttacker(t)
	var fill strings.Builder
	for i := range 400 {
		fmt.Fprintf(&fill, "write /dev/null %04d; ", i)
	}
	forge("mkdir data; " + fill.String() + "mkdir evil")
	image, err := os.ReadFile(f.image("vol"))
	must(t, err)
	at := bytes.Index(image, []byte("evil"))
	copy(image[at:], "data")
	// The checksum of the block covers the UUID of the file system, and the number and the generation of the inode.
	block := image[at&^4095:][:4096]
	sum := crc32.Checksum(slices.Concat(image[1128:1144], []byte{2, 0, 0, 0, 0, 0, 0, 0}, block[:4084]), crc32.MakeTable(crc32.Castagnoli))
	binary.LittleEndian.PutUint32(block[4092:], ^sum)
	must(t, os.WriteFile(f.image("vol"), image, 0o600))
	wantRefusal(t, "data twice", f.sendTo(f, "vol"), "duplicate entries")
}

// plantTool replaces a program, as a disk could that exploits one of its bugs. The program reports what it can reach,
// leaves a process behind, and fails.
func plantTool(t *testing.T, name, victim string) (dir string) {
	t.Setenv("SECRET", "of berthd")
	return plantScript(t, name, "echo ids $(id -u) $(id -G), secret $SECRET, $(grep CapEff /proc/self/status), other disk $(head -c1 "+victim+" 2>&- | wc -c),\n"+
		"readlink /proc/self/ns/net; setsid sh -c 'sleep 20; :' $0 >&- 2>&- & seq 100000; exit 4")
}

// plantScript puts a shell script first on the PATH, and returns its directory.
func plantScript(t *testing.T, name, script string) (dir string) {
	dir, err := os.MkdirTemp("/tmp", "tools")
	must(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	must(t, os.WriteFile(dir+"/"+name, []byte("#!/bin/sh\n"+script), 0), os.Chmod(dir+"/"+name, 0o755), os.Chmod(dir, 0o755))
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	return dir
}

func TestToolsAreConfined(t *testing.T) {
	tier.Invariant(t)
	for name, use := range map[string]func(*fixture) error{
		"mkfs.ext4": func(f *fixture) error { return f.tryMount("new") },
		"e2fsck":    func(f *fixture) error { return f.sendTo(f, "vol") },
		"resize2fs": func(f *fixture) error { // a file system that is smaller than its file grows at the first mount
			must(f.t, os.Truncate(f.image("vol"), 64<<20))
			dropResizeCapability(f.t)
			return f.tryMount("vol")
		},
	} {
		t.Run(name, func(t *testing.T) {
			f, forge := newAttacker(t)
			forge("")
			dir := plantTool(t, name, f.image("vol"))
			report := fmt.Sprint(use(f))
			if want := `ids 42949\d{5} 42949\d{5}, secret , CapEff: 0{16}, other disk 0, net:`; !regexp.MustCompile(want).MatchString(report) {
				t.Errorf("got %.300s, want %q", report, want)
			}
			if network, _ := os.Readlink("/proc/self/ns/net"); len(report) > 4096 || strings.Contains(report, network) {
				t.Errorf("the tool has the network of the host, or an unlimited output: %.200s", report)
			}
			wantNoProcessFrom(t, dir)
		})
	}
}

// Processes with the same UID can open each other's files through /proc.
func TestToolCannotOpenAnotherToolsImage(t *testing.T) {
	tier.Invariant(t)
	victim, attacker := newFixture(t), newFixture(t)
	pidPipe := plantScript(t, "mkfs.ext4", `echo $$ >"${0%/*}/pid"; exec sleep 600`) + "/pid"
	must(t, unix.Mkfifo(pidPipe, 0), os.Chmod(pidPipe, 0o666))
	done := make(chan error)
	go func() { done <- victim.tryMount("new") }()
	line, err := os.ReadFile(pidPipe)
	must(t, err)
	pid, err := strconv.Atoi(strings.TrimSpace(string(line)))
	must(t, err)
	defer func() { _ = unix.Kill(pid, unix.SIGKILL); <-done }()

	plantScript(t, "mkfs.ext4", fmt.Sprintf("echo own $(head -c1 /proc/$$/fd/3 | wc -c), other $(head -c1 /proc/%d/fd/3 2>&- | wc -c); exit 4", pid))
	if report, want := fmt.Sprint(attacker.tryMount("new")), "own 1, other 0"; !strings.Contains(report, want) {
		t.Errorf("got %s, want %q", report, want)
	}
}

// A tool that forks and exits immediately can be gone before berthd is scheduled again.
func TestQuickToolLeavesNoProcess(t *testing.T) {
	f := newFixture(t)
	dir := plantScript(t, "mkfs.ext4", "(sleep 20; :) >&- 2>&- & exit 4")
	for range 100 {
		if err := f.tryMount("new"); !strings.Contains(fmt.Sprint(err), "exit status 4") {
			t.Fatalf("got %v, want the planted tool's exit status", err)
		}
	}
	wantNoProcessFrom(t, dir)
}

func wantNoProcessFrom(t *testing.T, dir string) {
	t.Helper()
	processes, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, file := range processes {
		if line, _ := os.ReadFile(file); bytes.Contains(line, []byte(dir)) {
			t.Errorf("the tool left a process running: %q", line)
		}
	}
}

// dropResizeCapability takes CAP_SYS_RESOURCE from the test's thread, so that only resize2fs can grow a volume.
func dropResizeCapability(t testing.TB) {
	goruntime.LockOSThread() // the thread ends with the test
	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var sets [2]unix.CapUserData
	must(t, unix.Capget(&header, &sets[0]))
	sets[0].Effective &^= 1 << unix.CAP_SYS_RESOURCE
	must(t, unix.Capset(&header, &sets[0]))
}
