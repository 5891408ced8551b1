package faults

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// A write is a command that a power cut may interrupt.
type write struct {
	run func(context.Context) error
	// check runs after the boot. An acknowledged write must have survived, and any other must be repeatable.
	check func(acknowledged bool)
}

// writeKinds prepare writes while instance nb is running. The token is both their data and the name of new objects.
var writeKinds = []struct {
	name    string
	prepare func(p *powerTest, token string) write
}{
	{"pull", (*powerTest).pull}, {"save", (*powerTest).save}, {"start", (*powerTest).start}, {"backup", (*powerTest).backUp},
	{"move", (*powerTest).move}, {"restore", (*powerTest).restore}, {"cp", (*powerTest).copyIn}, {"stop", (*powerTest).stop},
	{"upload", (*powerTest).upload}, {"job", (*powerTest).job},
}

// command splits line at spaces, but not the other arguments.
func (p *powerTest) command(line string, args ...string) func(context.Context) error {
	return func(ctx context.Context) error {
		_, err := p.server.Berth(ctx, append(strings.Fields(line), args...)...)
		return err
	}
}

// repeatable returns a write whose command runs again unless it was acknowledged.
func (p *powerTest) repeatable(line string, check func()) write {
	return write{p.command(line), func(acknowledged bool) {
		if !acknowledged {
			p.resumeNotebook()
			p.eventually(p.command(line))
		}
		check()
	}}
}

// creating returns a write that creates an instance or a job. One that wasn't acknowledged must be removable.
func (p *powerTest) creating(name string, run func(context.Context) error, check func()) write {
	return write{run, func(acknowledged bool) {
		if acknowledged {
			check()
		}
		if p.command("get", name)(p.Context()) == nil {
			p.berth("rm --yes --wait", name)
		}
	}}
}

// writeSynced returns a script that syncs just one file.
func writeSynced(token, path string) string { return "echo " + token + " | dd conv=fsync of=" + path }

func (p *powerTest) dirWith(token string) string {
	dir := p.TempDir()
	p.must(nil, os.WriteFile(filepath.Join(dir, "token"), []byte(token), 0o644))
	return dir
}

func (p *powerTest) pull(token string) write {
	p.must(nil, p.registry.Push(p.imageWith(token)))
	home := p.home
	return p.repeatable("image pull "+p.registry.Reference+" --node "+home.Name, func() {
		p.wantImage(home, p.registry.Reference, token)
	})
}

func (p *powerTest) save(token string) write {
	p.shell("nb", writeSynced(token, "/etc/token"))
	return p.repeatable("image save nb env", func() { p.wantImage(p.home, "env", token) })
}

// start checks that a file that was synced to a new root filesystem is still there, and hasn't been set aside.
func (p *powerTest) start(token string) write {
	return p.creating(token, func(ctx context.Context) error {
		for _, line := range []string{"up --template lab", "stop --wait", "start --wait --fresh-root"} {
			if err := p.command(line, token)(ctx); err != nil {
				return err
			}
		}
		return p.command("exec "+token+" -- sh -ec", writeSynced(token, "/token"))(ctx)
	}, func() {
		p.resume(token)
		p.want("synced file", p.shell(token, "cat /token"), token)
	})
}

func (p *powerTest) backUp(token string) write {
	p.write(4)
	p.shell("nb", "sync /data/model; "+writeSynced(token, "/data/token"))
	return p.repeatable("volume backup nb", func() { p.want("backup", p.berth("cp nb@latest:/data/token -"), token) })
}

func (p *powerTest) move(string) write {
	p.write(4)
	p.berth("stop nb --wait")
	return write{p.command("volume move nb"), func(bool) {}} // the notebook's files are checked after every cut
}

func (p *powerTest) restore(token string) write {
	p.shell("nb", "echo "+token+" >/data/token")
	id := p.berth("volume backup nb -o name")
	p.shell("nb", "rm /data/token")
	p.berth("stop nb --wait")
	return write{p.command("volume restore --start nb@" + id), func(acknowledged bool) {
		if p.resumeNotebook(); acknowledged {
			p.want("restored file", p.shell("nb", "cat /data/token"), token)
		}
	}}
}

func (p *powerTest) copyIn(token string) write {
	return p.repeatable(fmt.Sprintf("cp %s/token nb:/data/%s", p.dirWith(token), token), func() {
		p.resumeNotebook()
		p.want("copied file", p.shell("nb", "cat /data/"+token), token)
	})
}

func (p *powerTest) stop(token string) write {
	p.shell("nb", "echo "+token+" >/"+token)
	return write{p.command("stop nb --wait"), func(acknowledged bool) {
		if p.resumeNotebook(); acknowledged {
			p.want("file of a stopped instance", p.shell("nb", "cat /"+token), token)
		}
	}}
}

const jobOptions = " --image demo:latest --storage 64MiB --restart on-failure:3 "

func (p *powerTest) upload(token string) write {
	return p.creating(token, p.command("run -d "+token+jobOptions+"--upload "+p.dirWith(token)+" -- cat token"), func() {
		p.berth("wait --timeout 5m", token)
		p.want("uploaded file", p.berth("logs", token), token)
	})
}

func (p *powerTest) job(token string) write {
	script := `cd $BERTH_RESULTS; echo '{"loss":0.125}' >metrics.json; echo out-` + token + ` | tee model`
	return p.creating(token, p.command("run "+token+jobOptions+"-- sh -ec", script), func() {
		p.berth("wait --timeout 5m", token)
		p.want("log", p.berth("logs", token), "out-"+token)
		p.want("results", p.berth("job results", token, "-"), "out-"+token)
		p.want("metrics", p.berth("job metrics", token), "0.125")
	})
}
