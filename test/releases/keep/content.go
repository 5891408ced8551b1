package main

import (
	"context"
	"fmt"
	"time"

	"berth/api/client"
	"berth/test/releases"
	"berth/test/support/hosts"
)

// script runs steps until the first error.
type script struct {
	ctx    context.Context //nolint:containedctx // a script is one call
	client releases.Client
	err    error
}

func (s *script) do(step func() error) {
	if s.err == nil {
		s.err = step()
	}
}

func (s *script) run(line string, more ...string) string { return s.runWithInput("", line, more...) }

func (s *script) runWithInput(stdin, line string, more ...string) (out string) {
	if s.err == nil {
		out, s.err = s.client.Run(s.ctx, stdin, line, more...)
	}
	return out
}

// fillCluster creates the objects that belong to no workspace.
func (s *script) fillCluster() {
	s.run("admin cluster set --name lab --daily-budget 500 --max-concurrent-runs 40")
	s.run("admin price set gpu a100 2.50")
	s.run("admin price set cpu 0.01")
	s.runWithInput(releases.Template, "template create -f -")
	s.run("key create monitoring --metrics --ttl 30d")
	s.run("admin cluster token create --uses 3")
	s.runWithInput("https://hooks.example.org/berth", "notify add --name operators --on gpus")
}

// fillWorkspace creates a workspace with people, secrets, budgets, ended jobs, a stopped instance and a volume without
// an instance. A new kind of object in the state belongs here and in questions.
func (s *script) fillWorkspace(name string) {
	in := " -w " + name
	s.run("workspace create --daily-budget 100 --monthly-budget 1000 --user-daily-budget 12.50 --gpus 2 --slug " + name)
	s.run("member add olga --role owner" + in)
	s.run("member add " + releases.User + in)
	s.run("key create deploy-" + name + " --service --allowed-ips 192.0.2.7" + in)
	s.run("project create thesis --description chapters" + in)
	s.runWithInput("shared", "secret set S3_KEY --shared"+in)
	s.runWithInput("password", "admin registry login registry.example.org -u robot --password-stdin"+in)
	s.run("admin reservation create 1 --from", time.Now().AddDate(0, 0, 300).Format("2006-01-02 09:00"), "--for", "4h", "--for-workspace", name, "--name", "course-"+name, "--yes")

	s.client.Key = s.run("key create " + name + " --user " + releases.User + in)
	s.runWithInput(releases.SecretValue, "secret set "+releases.SecretName+in)
	s.run("up -d " + releases.Instance + " -t box --gpus 1 --project thesis -e MODE=test --secret " + releases.SecretName + releases.Small + in)
	s.run("up old -t box --gpus 0 --storage-policy retain" + releases.Small + in)
	job := " --image demo:latest" + releases.Small + in
	s.run("run -d train --gpus 1"+job+" -- sh -c", `echo trained; echo '{"loss": 0.25}' >$BERTH_RESULTS/metrics.json`)
	s.run("run -d broken --gpus 0 --after train" + job + " -- exit 3")
	s.run("run -d sweep --gpus 0 --array 0-1 --budget 5" + job + " -- echo member {index}")
	s.run("rm old --yes --wait" + in)
	s.do(func() error {
		return hosts.Eventually(s.ctx, func(ctx context.Context) error {
			_, err := s.client.Run(ctx, "", "exec"+in+" "+releases.Instance+" -- sh -c", "echo "+releases.VolumeText+" >"+releases.VolumeFile)
			return err
		})
	})
	s.run("stop " + releases.Instance + " --wait" + in)
	s.client.Key = ""
	s.do(func() error { return waitUntilIdle(s.ctx, s.client.Host) })
}

// waitUntilIdle waits until all runs have finished and released their resources, and the node has measured their
// volumes. The node reports each of these separately.
func waitUntilIdle(ctx context.Context, h *hosts.Host) error {
	return hosts.Eventually(ctx, func(ctx context.Context) error {
		for run, err := range client.All(ctx, h.Client().Runs, client.ListOptions{Workspace: "*"}) {
			if err != nil {
				return err
			}
			if !run.Phase.IsTerminal() {
				return fmt.Errorf("run %s is %s", run.ID, run.Phase)
			}
		}
		for node, err := range client.All(ctx, h.Client().Nodes, client.ListOptions{}) {
			if err != nil || len(node.Runs) > 0 {
				return fmt.Errorf("a node hasn't released its runs: %+v (%w)", node, err)
			}
		}
		for volume, err := range client.All(ctx, h.Client().Volumes, client.ListOptions{Workspace: "*"}) {
			if err != nil {
				return err
			}
			if volume.IdleMiB == 0 {
				return fmt.Errorf("volume %s hasn't been measured", volume.Name)
			}
		}
		return nil
	})
}

// questions returns the commands whose answers are kept.
func questions() []releases.Answer {
	all := []releases.Answer{{Command: "admin audit -n 0 -o json", Grows: true}, {Command: "admin cluster token ls -o json", NotRestored: true}}
	for _, command := range []string{
		"admin cluster get", "template get box", "workspace ls", "admin user ls", "key ls", "admin price ls", "notify ls", "admin reservation ls",
		"ps -a -A", "ps -a -A --kind job", "ps --runs -A", "admin ledger export --since 2020-01-01", "usage --by workspace,user --since 2020-01-01",
	} {
		all = append(all, releases.Answer{Command: command + " -o json"})
	}
	for _, w := range releases.Workspaces {
		for _, command := range []string{"member ls", "project ls", "secret ls", "admin registry ls", "volume ls", "ps -a --array sweep"} {
			all = append(all, releases.Answer{Command: command + " -o json -w " + w})
		}
		for _, command := range []string{"logs train", "job metrics train -o json"} {
			all = append(all, releases.Answer{Command: command + " -w " + w, NotRestored: true})
		}
	}
	return all
}
