package e2e

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"berth/api/client"
	"berth/model"
	testdaemon "berth/test/support/daemon"
	"berth/test/support/ports"
	"berth/test/support/tier"
)

// TestModelDetailsOfARealServer reads what llama-server says about its model from berth's list, while it sleeps.
func TestModelDetailsOfARealServer(t *testing.T) {
	tier.Full(t, "services")
	t.Parallel()
	l := newServiceLab(t)
	l.importModelServer()

	l.runWithShare("train", "berth up tiny --serve 8000 --models tiny --health-path /health --access web=members "+
		"--gpus 1 --storage 256MiB --image "+documentedImage(t, "vllm/vllm-openai")+" -- "+qwen, yielding)
	l.wantFromClient("python chat.py tiny 1", streamedReply)
	l.putToSleep("tiny")

	l.write("train/details.py", "from openai import OpenAI\nfor m in OpenAI().models.list(): print(m.to_dict())")
	l.wantFromClient("python details.py", `^\{'id': 'tiny', .*'owned_by': 'anna', .*'n_ctx_train': \d+.*\}\n$`)
	wantText(t, l.must("get", "tiny").Stdout, model.ServiceSleeping)
}

// TestServerDiesUnderItsShell takes over three minutes, because berth waits that long for a server to recover.
func TestServerDiesUnderItsShell(t *testing.T) {
	tier.Full(t, "services")
	t.Parallel()
	l := newServiceLab(t)

	l.runWithShare("train", "berth up plain --serve 8000 --storage 64MiB --image python --upload . -- "+
		`sh -c 'python plain_server.py & echo $! >pid; exec sleep 3600'`, "")
	run := testdaemon.RunJSON[model.Instance](l.Daemon, "get", "anna/plain").Run
	l.must("exec", "plain", "--", "sh", "-c", "kill $(cat pid)")

	for deadline := time.Now().Add(10 * time.Minute); time.Now().Before(deadline); time.Sleep(time.Second) {
		ended, err := l.Client.Runs.Get(t.Context(), run)
		if err != nil {
			t.Fatal(err)
		}
		if ended.Phase.IsTerminal() {
			equal(t, "the reason", ended.Reason, model.ReasonUnhealthy)
			wantText(t, ended.Message, "port 8000 refuses connections")
			return
		}
	}
	t.Error("the run is still going")
}

// TestAdviceForTheBuiltInCertificate follows what berth up prints. The client is on the server here, so the tunnel's
// two ends are the same address.
func TestAdviceForTheBuiltInCertificate(t *testing.T) {
	t.Parallel()
	address := ports.Reserve(t)
	d := newDaemon(t, "--tls-api=true", "--tls-listen", address)
	d.Up()
	d.Prepare()

	anna := d.newPerson("anna")
	anna.write("train/empty", "")
	hash, err := client.FetchAuthority(t.Context(), client.Options{Addr: "https://" + address})
	if err != nil {
		t.Fatal(err)
	}
	anna.typeLine(fmt.Sprintf("echo %s | berth login %s --ca-hash %s", anna.key, address, hash), false)

	_, port, _ := strings.Cut(d.HTTP, ":")
	advice := []string{
		"https://" + address + "/models/v1",
		"reject berth's built-in certificate",
		fmt.Sprintf("ssh -N -L %s:%s 127.0.0.1\n", port, d.HTTP),
	}
	out := anna.typeLine("berth up -d qwen --serve 8000 --models qwen --cpus 0.1 --memory 64MiB --storage 64MiB "+
		"--image "+testdaemon.ImageName+" -- sleep 3600", false)
	wantText(t, out, advice...)
	wantText(t, anna.typeLine("berth get qwen", false), advice...)

	url := regexp.MustCompile(`http://\S+`).FindString(out)
	wantText(t, anna.typeLine("curl -fsS -H 'X-Api-Key: "+anna.key+"' "+url+"/models", false), `"id":"qwen"`)

	if out := anna.must("get", "qwen").Stdout; strings.Contains(out, "certificate") {
		t.Errorf("advice about a certificate without TLS:\n%s", out)
	}
}
