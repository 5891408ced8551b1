package containerd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/containerd/containerd/v2/core/containers"
	"github.com/moby/sys/user"
	"github.com/opencontainers/runtime-spec/specs-go"

	"berth/model/process"
	"berth/runtime"
	"berth/runtime/diagnose"
)

// Limits for askHelper.
const (
	helperTimeout   = 30 * time.Second
	maxHelperOutput = 16 << 10 // bytes
)

// askHelper runs berth-helper, a utility that's mounted into every container, with p's user, directory and environment.
// It returns the helper's output and exit code.
//
// berthd uses the helper instead of reading a running container's files itself, because the container can replace them
// at any moment. The output is untrusted, since the container's processes can tamper with it.
func (r *Runtime) askHelper(
	ctx context.Context, record containers.Container, p specs.Process, args ...string,
) (output string, code int, err error) {
	ctx, cancel := context.WithTimeout(ctx, helperTimeout)
	defer cancel()

	p.Args = append([]string{runtime.HelperPath}, args...)
	p.Terminal = false
	p.ConsoleSize = nil

	var out helperOutput
	code, err = r.runProcess(ctx, record, &p, process.ExecStreams{Stdout: &out})
	return strings.TrimSpace(string(out)), code, err
}

// helperOutput is a buffer that refuses more than maxHelperOutput bytes.
type helperOutput []byte

func (o *helperOutput) Write(p []byte) (int, error) {
	if len(*o)+len(p) > maxHelperOutput {
		return 0, errors.New("berth-helper output is too long")
	}
	*o = append(*o, p...)
	return len(p), nil
}

// setUser makes p run as spec.User. It looks up the user's groups and home directory in the container's current files.
func (r *Runtime) setUser(
	ctx context.Context, record containers.Container, p *specs.Process, spec process.ExecSpec,
) error {
	helperProcess := *p
	helperProcess.Cwd = "/" // the container's user may not have access to p's directory
	output, code, err := r.askHelper(ctx, record, helperProcess, "user", spec.User)
	if err != nil {
		return err
	}

	var found user.ExecUser
	if code != 0 || json.Unmarshal([]byte(output), &found) != nil {
		return fmt.Errorf("%w: can't look up user %q (exit code %d): %.300s",
			runtime.ErrInvalid, spec.User, code, output)
	}

	var ids []uint32 // the UID, the GID, and then the supplementary groups
	for _, id := range append([]int{found.Uid, found.Gid}, found.Sgids...) {
		if id < 0 || id >= idsPerContainer {
			return fmt.Errorf("%w: user %q has UID or GID %d (must be 0-%d)",
				runtime.ErrInvalid, spec.User, id, idsPerContainer-1)
		}
		ids = append(ids, uint32(id))
	}
	execUser := specs.User{UID: ids[0], GID: ids[1], AdditionalGids: ids[2:]}

	// A different user needs its own HOME and USER, unless the caller has set them.
	if execUser.UID != p.User.UID {
		name, _, _ := strings.Cut(spec.User, ":")
		for _, v := range []process.EnvVar{{Name: "HOME", Value: found.Home}, {Name: "USER", Value: name}} {
			setByCaller := slices.ContainsFunc(spec.Env, func(own process.EnvVar) bool { return own.Name == v.Name })
			if !setByCaller {
				p.Env = mergeEnv(p.Env, []string{v.Name + "=" + v.Value})
			}
		}
	}

	p.User = execUser
	return nil
}

// explainFailure asks berth-helper why a process failed, given the code and err that runProcess returned. If the
// process couldn't start, it returns err with the explanation added. If the process ran, it writes the explanation to
// the process's output. If there's nothing to explain, it returns err unchanged.
func (r *Runtime) explainFailure(
	ctx context.Context, record containers.Container, p *specs.Process, streams process.ExecStreams,
	code int, err error,
) error {
	// runProcess returns ErrInvalid if runc couldn't start the command.
	if errors.Is(err, runtime.ErrInvalid) {
		if explanation := r.diagnoseExitCode(ctx, record, p, diagnose.ExitCannotRun); explanation != "" {
			return fmt.Errorf("%w; %s", err, explanation)
		}
		return err
	}
	if err != nil {
		return err // the command isn't at fault
	}

	out := streams.Stderr
	lineEnd := "\n"
	if p.Terminal {
		out = streams.Stdout
		lineEnd = "\r\n"
	}
	if out == nil {
		return nil // there's nowhere to write an explanation
	}

	explanation := r.diagnoseExitCode(ctx, record, p, code)
	if explanation == "" {
		return nil
	}
	_, err = io.WriteString(out, "berth: "+explanation+lineEnd)
	return err
}

// diagnoseExitCode returns berth-helper's explanation of why p ended with code, or "" if it has none.
func (r *Runtime) diagnoseExitCode(
	ctx context.Context, record containers.Container, p *specs.Process, code int,
) string {
	// Only run the helper if the command names a file that could have caused this exit code.
	if !diagnose.HasSuspects(p.Args, code) {
		return ""
	}

	args := append([]string{"diagnose", strconv.Itoa(code)}, p.Args...)
	explanation, _, _ := r.askHelper(ctx, record, *p, args...) // the explanation is optional, so ignore failures
	return explanation
}
