package simrack

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"berth/test/support/ociarchive"
)

// followAdvice runs a command that is refused, and then the commands at the end of the refusal. USER stands for anna.
func followAdvice(t *testing.T, u *User, args ...string) (output string) {
	t.Helper()
	text, err := u.TryBerth(t.Context(), args...)
	_, advice, hasAdvice := strings.Cut(text, " berth ")
	if err == nil || !hasAdvice {
		t.Fatalf("berth %v: want a refusal with advice, got: %s", args, text)
	}
	for command := range strings.SplitSeq(strings.ReplaceAll(advice, "USER", "anna"), " && berth ") {
		output += u.Berth(strings.Fields(command)...)
	}
	return output
}

// The receiver of an array or a gang continues from the checkpoints, without the variables and secrets of the old owner.
func TestTasksAreHandedOver(t *testing.T) {
	for _, c := range []struct{ flags, group, member, variable, setting string }{
		{"--array=0-1 --budget=5 --max-duration=1h", "specify the whole job", "job_", "BERTH_ARRAY_INDEX=1", `"budget_micro_usd": 49\d{5}`},
		{"--gang=2", "specify the whole job", "job-", "RANK=1", `"size": 2`},
	} {
		t.Run(c.member, func(t *testing.T) {
			Run(t, Config{Servers: 1, Programs: resumable}, func(t *testing.T, r *Rack) {
				host, code := r.Hosts[0], t.TempDir()
				anna, bob := host.AddMember("anna"), host.AddMember("bob")
				host.Berth("admin", "price", "set", "gpu", "A100-PCIE-40GB", "1")
				r.Must(os.WriteFile(filepath.Join(code, "checkpoint"), []byte("uploaded"), 0o600))
				submit(bob, "job", append(strings.Fields(c.flags), "--gpus=1", "-e", "TOKEN=of-bob", "--upload", code, "--", "train")...)
				bob.AwaitRunning(c.member+"0", 1)
				bob.AwaitRunning(c.member+"1", 1)
				time.Sleep(10 * time.Second)
				wantRefusal(t, host.User, "berth stop job --wait", "transfer", "job", "--to", "anna")
				host.Berth("admin", "user", "rm", "bob")
				time.Sleep(time.Minute)
				wantRefusal(t, host.User, c.group, "transfer", c.member+"1", "--to", "anna")
				if text := followAdvice(t, host.User, "start", "job"); !strings.Contains(text, "from former:bob to anna: env TOKEN") {
					t.Errorf("the variable isn't named: %s", text)
				}
				time.Sleep(time.Minute)
				for _, command := range []string{"ps -a", "ps -a --array job", "get job", "set job -e A=b", "stop job", "status"} {
					anna.Berth(strings.Fields(command)...)
				}
				anna.Berth("keep", "job", "--for", "1h")
				anna.Await(c.setting, "get", "job", "-o", "json")
				wantResults(t, anna, "job", "0/best.pt", "1/best.pt")
				wantDownload(t, anna, "job", "best.pt")

				started := len(host.Containers.Started())
				anna.Berth("start", "job")
				anna.Berth("wait", "job")
				wantResults(t, anna, "job", "0/best.pt", "0/last.pt", "1/best.pt", "1/last.pt")
				if specs := fmt.Sprint(host.Containers.Started()[started:]); strings.Contains(specs, "of-bob") || !strings.Contains(specs, c.variable) {
					t.Errorf("want %s and no token in the containers: %s", c.variable, specs)
				}
			})
		})
	}
}

// A job waits for the same job after the hand-over of both, in any order.
func TestDependenciesAreHandedOver(t *testing.T) {
	Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
		host := r.Hosts[0]
		anna, bob := host.AddMember("anna"), host.AddMember("bob")
		submit(bob, "done", "--storage=0", "--", "sleep", "1")
		bob.Berth("wait", "done")
		submit(bob, "first", "--", "sleep", "60")
		submit(bob, "early", "--after=done,first", "--", "sleep", "1")
		submit(bob, "late", "--after=first:any", "--", "sleep", "1")
		host.Berth("admin", "user", "rm", "bob")
		time.Sleep(30 * time.Second)
		host.Berth("transfer", "early", "done", "first", "late", "--to", "anna")
		anna.Berth("start", "first", "early", "late")
		anna.Await("waiting for first to succeed", "get", "early")
		anna.Await("waiting for first to finish", "get", "late")
		anna.Berth("wait", "early")
	})
}

// An imported image goes along like a saved one. A new owner who has imported it himself keeps using his own name for it.
func TestImportedImageIsHandedOver(t *testing.T) {
	Run(t, Config{Servers: 1, Programs: resumable}, func(t *testing.T, r *Rack) {
		host, archive := r.Hosts[0], filepath.Join(t.TempDir(), "image.tar")
		anna, bob, carl := host.AddMember("anna"), host.AddMember("bob"), host.AddMember("carl")
		var image bytes.Buffer
		r.Must(ociarchive.Write(&image, ociarchive.Options{Busybox: "/bin/true"})) // the image never runs
		r.Must(os.WriteFile(archive, image.Bytes(), 0o600))
		bob.Berth("image", "import", archive, "--name", "own:1")
		submit(bob, "used", "--image=own:1", "--storage-policy=delete", "--", "train")
		submit(bob, "unused", "--image=own:1", "--after=used", "--", "train")
		bob.AwaitRunning("used", 1)
		host.Berth("admin", "user", "rm", "bob")
		time.Sleep(30 * time.Second)

		host.Berth("transfer", "used", "--to", "anna")
		wantResults(t, anna, "used", "best.pt")
		wantResponse(t, anna.Berth("get", "used"), "image +bob.berth/own:")

		carl.Berth("image", "import", archive, "--name", "mine:1")
		host.Berth("transfer", "unused", "--to", "carl")
		wantResponse(t, carl.Berth("get", "unused"), `image +\S*mine:1`)
	})
}

func TestArrayWithSecretInItsUploadIsNotHandedOver(t *testing.T) {
	Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
		anna, dir := r.Hosts[0].AddMember("anna"), t.TempDir()
		r.Hosts[0].AddMember("bob")
		file := filepath.Join(dir, "login")
		r.Must(os.WriteFile(file, []byte("s3cr3t-value"), 0o600))
		anna.Berth("secret", "set", "TOKEN", "--from-file", file)
		submit(anna, "s", "--array", "0-1", "--upload", dir, "--", "sleep", "1")
		anna.Berth("wait", "s")
		if said, _ := r.Hosts[0].TryBerth(t.Context(), "transfer", "s", "--to", "bob"); !strings.Contains(said, "/login\nRemove the secret") {
			t.Error(said)
		}
		anna.Berth("secret", "rm", "TOKEN")
		anna.Berth("secret", "set", "OTHER", "--from-file", "/proc/sys/kernel/random/uuid")
		r.Hosts[0].Berth("transfer", "s", "--to", "bob")
	})
}
