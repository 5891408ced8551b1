package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"net/http"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"berth/test/support/conda"
	"berth/test/support/llama"
	"berth/test/support/ociarchive"
)

const modelImage = "docker.io/library/llama:latest"

const modelQuestion = `{"model": "bench", "stream": true, "temperature": 0, "max_tokens": 12,
	"messages": [{"role": "user", "content": "What is the capital of France?"}]}`

// measureModelWake wakes a service with a real model, and starts the same server on the host. The container gets the
// server and the model from a share, so both sides read the same files.
func measureModelWake(b *bench) {
	buildDir := must(filepath.Abs("build"))
	program := filepath.Join(must(conda.Prefix(b.ctx, buildDir, llama.ServerPackage)), "bin", "llama-server")
	weights := filepath.Join(must(llama.ModelDirectory(b.ctx, buildDir)), llama.Model)
	serverArgs := func(host string, port int) []string {
		return []string{"--host", host, "--port", strconv.Itoa(port), "--threads", "1", "--model", weights}
	}

	rack, nodes := b.newRack(1, 1)
	n := nodes[0]
	check(rack.AddReadOnlyShare("programs", buildDir))
	check(rack.FormCluster(b.ctx, 1))
	check(rack.WaitNodes(b.ctx, 1))

	var archive strings.Builder
	check(ociarchive.Write(&archive, ociarchive.Options{Name: modelImage, Files: must(llama.CLibrary(b.ctx))}))
	n.run("image import", writeFile(filepath.Join(b.dir, "llama.tar"), archive.String()))

	up := "up service --image " + modelImage + " --gpus 1 --health-path /health" + serviceFlags
	upArgs := []string{"--share", "programs:" + buildDir, "--", program}
	n.run(up, append(upArgs, serverArgs("0.0.0.0", containerPort)...)...)
	service := n.modelsEndpoint()

	withBerth := func() float64 {
		n.run("run --image " + modelImage + " --gpus 1 -- true") // preempts the service
		n.awaitRelease()
		expect("running containers", len(n.Containers()), 0)
		b.settle()

		began := time.Now()
		return must(b.awaitFirstToken(service)).Sub(began).Seconds()
	}
	directly := func() float64 {
		began := time.Now()
		kill := b.background(b.command(program, serverArgs("127.0.0.1", plainPort)...))
		defer kill()

		var firstToken time.Time
		b.await("llama-server", func() bool {
			var err error
			firstToken, err = b.awaitFirstToken(plainEndpoint)
			return err == nil
		})
		return firstToken.Sub(began).Seconds()
	}

	b.interleave(1, withBerth, directly) // reads the files into the page cache
	times := b.interleave(9, withBerth, directly)
	b.record("model-wake", times[0], times[1])
}

// awaitFirstToken asks the model a question, verifies the reply, and returns the time when its first token arrived. It
// returns an error if the server isn't ready.
func (b *bench) awaitFirstToken(e endpoint) (time.Time, error) {
	response, err := b.postChat(e, modelQuestion)
	if err != nil {
		return time.Time{}, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return time.Time{}, fmt.Errorf("ask the model: %s", response.Status)
	}

	var firstToken time.Time
	var reply strings.Builder
	events := bufio.NewScanner(response.Body)
	for events.Scan() {
		reply.WriteString(tokenOf(events.Text()))
		if firstToken.IsZero() && reply.Len() > 0 {
			firstToken = time.Now()
		}
	}
	check(events.Err())

	expect(fmt.Sprintf("the reply %q names Paris", &reply), strings.Contains(reply.String(), "Paris"), true)
	return firstToken, nil
}

// tokenOf returns the text in a line of a streamed chat completion, or "" if the line has none.
func tokenOf(line string) string {
	var event struct {
		Choices []struct {
			Delta struct{ Content string }
		}
	}
	err := json.Unmarshal([]byte(strings.TrimPrefix(line, "data: ")), &event)
	if err != nil || len(event.Choices) == 0 {
		return ""
	}
	return event.Choices[0].Delta.Content
}
