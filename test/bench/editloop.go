package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"time"
)

var (
	repositoryFiles = sized(5000, 50)
	editRounds      = sized(5, 1)
)

// measureEditLoop times `berth run TASK` after a one-file edit, from the command to the prompt. The baseline is a job
// without an upload.
func (h *host) measureEditLoop(ctx context.Context) ([]result, error) {
	dir := filepath.Join(h.dir, "repository")
	berth, err := filepath.Abs("bin/berth")
	err = errors.Join(err, writeRepository(dir))
	timeLine := func(line string) time.Duration {
		cmd := exec.CommandContext(ctx, "sh", "-ec", line)
		cmd.Dir, cmd.Env = dir, append(os.Environ(), "XDG_STATE_HOME="+filepath.Join(h.dir, "state"), "berth="+berth)
		began := time.Now()
		if text, runErr := cmd.CombinedOutput(); runErr != nil && err == nil {
			err = fmt.Errorf("%s: %w: %s", line, runErr, text)
		}
		return time.Since(began)
	}
	run := `"$berth" --socket ` + h.socket() + " run --image " + imageName + " --gpus 0 --cpus 1 --memory 256MiB --storage 256MiB "
	timeLine("echo 'tasks: {check: grep edit 0/7.py -c}' >berth.yaml; echo edit >>0/7.py; git init -q; git add .")
	first := timeLine(run + "check --trust")
	var edited, plain []time.Duration
	for round := range editRounds {
		timeLine("echo edit >>0/7.py")
		edited = append(edited, timeLine(fmt.Sprintf(`test "$(%s check)" = %d`, run, round+2))) // the job must see the edit
		plain = append(plain, timeLine(run+"-f none -- true"))
	}
	if err != nil {
		return nil, err
	}
	name := fmt.Sprintf("Rerun a task after editing 1 of %s files, vs. a job without an upload", count(repositoryFiles))
	return []result{
		newResult(name, median(edited), "ms").beside(median(plain)).ratioAtMost(2),
		newResult("… first run, which uploads everything", first.Seconds()*1000, "ms"),
	}, nil
}

// writeRepository writes files of 5.5 KiB that compress about as well as source code.
func writeRepository(dir string) error {
	random := rand.New(rand.NewPCG(1, 2))
	for i := range repositoryFiles {
		var text []byte
		for len(text) < 5632 {
			text = fmt.Appendf(text, "value_%d = compute(%d)\n", random.IntN(1000), random.IntN(100_000))
		}
		file := filepath.Join(dir, strconv.Itoa(i/100), strconv.Itoa(i)+".py")
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, text, 0o600)); err != nil {
			return err
		}
	}
	return nil
}
