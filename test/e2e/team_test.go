package e2e

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"berth/api/client"
	"berth/model"
)

// person is a member of the workspace default, with a home directory and a login.
type person struct {
	*daemon
	name, home string
}

// addPerson does what the README tells the administrator and the new member.
func (d *daemon) addPerson(name string) person {
	d.T.Helper()
	p := person{d, name, d.T.TempDir()}
	login := p.command("login", "--socket", filepath.Join(d.Dir, "api.sock"))
	login.Env = append(login.Env, regexp.MustCompile(`BERTH_TOKEN=\S+`).FindString(d.Run("member", "add", name, "--key")))
	if out, err := login.CombinedOutput(); err != nil {
		d.T.Fatalf("login of %s: %v: %s", name, err, out)
	}
	return p
}

func (p person) command(args ...string) *exec.Cmd {
	cmd := p.BerthCommand(p.T.Context(), args...)
	cmd.Env = []string{"HOME=" + p.home}
	return cmd
}

// berth runs a command as the person, and returns all output.
func (p person) berth(args ...string) string {
	p.T.Helper()
	out, err := p.command(args...).CombinedOutput()
	if err != nil {
		p.T.Errorf("%s: berth %s: %v: %s", p.name, strings.Join(args, " "), err, out)
	}
	return string(out)
}

// TestTwelvePeopleUseAllGPUs has the set-up of the README: all people are in one workspace, and nobody sets a limit.
func TestTwelvePeopleUseAllGPUs(t *testing.T) {
	t.Parallel()
	d := newDaemon(t, "--simulate-gpus", "A100-SXM4-80GB:16")
	d.Up()
	d.Prepare()
	var all sync.WaitGroup
	for i, name := range strings.Fields("anna ben carla dora emil fatima goran hana ivan jun kofi lena") {
		p, gpus := d.addPerson(name), "1"
		if i < 4 {
			gpus = "2"
		}
		all.Go(func() {
			p.berth("instance", "create", name+"-nb", "-t", "demo", "--gpus", gpus, "--cpus", "0.1", "--memory", "64MiB", "--storage", "16MiB")
		})
	}
	all.Wait()
	d.Eventually("twelve people hold 16 GPUs", func(ctx context.Context) error {
		runs, err := d.Client.Runs.List(ctx, client.ListOptions{Phase: string(model.PhaseRunning)})
		if err != nil {
			return err
		}
		holders, people := map[string]string{}, map[string]bool{}
		for _, run := range runs.Items {
			for _, device := range run.Devices {
				holders[device.UUID], people[run.User] = run.User, true
			}
		}
		if len(holders) != 16 || len(people) != 12 {
			return fmt.Errorf("holders of the GPUs: %v", holders)
		}
		return nil
	})
}
