package e2e

import (
	"context"
	"errors"
	"regexp"
	"strings"
	"testing"

	testdaemon "berth/test/support/daemon"
	"berth/test/support/tier"
)

// Colleagues who still use old versions of a published image can't fill its publisher's quota, and don't lose the image.
func TestColleaguesDontFillImageQuota(t *testing.T) {
	tier.Invariant(t)
	t.Parallel()
	d := newDaemon(t, "--images-member-gib", "1")
	d.Up()
	d.Prepare()
	bob := d.newPerson("bob")
	mal := d.newPerson("mal")

	up := func(p *person, name, image, storage string) {
		t.Helper()
		p.must("up", name, "--image", image, "--cpus", "0.2", "--memory", "256MiB", "--storage", storage, "--", "sleep", "9999")
	}
	save := func(name, version string) {
		t.Helper()
		bob.must("exec", "src", "--", "sh", "-c", "echo "+version+" >/version")
		bob.must("image", "save", "src", name)

		// The previous private version counts until the node has deleted it.
		d.Eventually("unused versions are deleted", func(context.Context) error {
			if list := bob.must("image", "ls").Stdout; strings.Contains(list, "library/env:berth-replaced") {
				return errors.New(list)
			}
			return nil
		})
	}
	wantQuotaFull := func() {
		t.Helper()
		if r := bob.berth("", "image", "save", "src", "extra"); r.Code == 0 || !strings.Contains(r.Stderr, "member_gib") {
			t.Fatalf("save of a third image: %+v, want a refusal", r)
		}
	}

	// Two of these images fit in the quota, and three don't.
	up(bob, "src", testdaemon.ImageName, "1GiB")
	bob.must("exec", "src", "--", "truncate", "-s", "350M", "/packages")
	save("env", "v1")
	bob.must("image", "publish", "env")
	up(mal, "stopped", "bob.berth/env", "64MiB")
	mal.must("stop", "stopped", "--wait")
	save("env", "v2")
	bob.must("image", "publish", "env")
	up(mal, "running", "bob.berth/env", "64MiB")

	// v1 is replaced, so only v2 and v3 count.
	save("env", "v3")
	wantQuotaFull()

	// Once v2 is removed, it counts only while Bob uses it himself.
	wantText(t, bob.must("image", "rm", "bob.berth/env").Stderr, "quota")
	list := bob.must("image", "ls").Stdout
	kept := regexp.MustCompile(`bob\.berth/env:berth-replaced-\w+`).FindAllString(list, -1)
	if len(kept) != 2 || strings.Contains(list, "bob.berth/env:latest") {
		t.Fatalf("want two old versions and no current one:\n%s", list)
	}
	up(bob, "own", kept[0], "64MiB")
	wantQuotaFull()
	bob.must("rm", "own", "--yes")
	save("extra", "v4")

	wantText(t, mal.must("exec", "running", "--", "cat", "/version").Stdout, "v2")
	mal.must("restart", "running", "--wait")
	wantText(t, mal.must("exec", "running", "--", "cat", "/version").Stdout, "v2")
	mal.must("start", "stopped", "--wait")
	wantText(t, mal.must("exec", "stopped", "--", "cat", "/version").Stdout, "v1")

	mal.must("rm", "running", "stopped", "--yes")
	d.Eventually("the old versions are deleted", func(context.Context) error {
		if list := bob.must("image", "ls").Stdout; strings.Contains(list, "bob.berth/env") {
			return errors.New(list)
		}
		return nil
	})
}
