package native

import (
	"context"
	"crypto/sha256"
	"fmt"
	"net/http"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"berth/api"
	"berth/api/access"
	"berth/model"
	"berth/model/process"
	"berth/model/stream"
	"berth/state"
)

// ContainerTarget identifies the instance for a request that reaches into its container. The handlers for these
// requests use the connection directly, because the HTTP framework (huma) would buffer entire bodies in memory.
type ContainerTarget struct {
	InstanceTarget
	api.RawConnection
}

type execInput struct {
	ContainerTarget
	Terminal int `query:"terminal" minimum:"0" maximum:"4" doc:"number of the persistent terminal to attach to, or 0 to terminate the process on disconnect"`
}

type forwardInput struct {
	ContainerTarget
	Port int `query:"port" required:"true" minimum:"1" maximum:"65535" doc:"port on the container's loopback interface"`
}

func registerExec(r *api.Router) {
	api.AddRoute(r, "GET /instances/{id}/exec", "exec-in-instance",
		"Run a command in an instance (WebSocket)", exec, returnWebSocket(r, execFrames))
	api.AddRoute(r, "GET /instances/{id}/forward", "forward-port",
		"Connect to a port in an instance (WebSocket)", forward, returnWebSocket(r, forwardFrames))
}

// These describe the WebSocket protocols in the OpenAPI document.
const (
	frames = "Each binary message is a frame: one channel byte followed by the payload. " +
		"Up to 512 KiB per channel may be unacknowledged. The receiver acknowledges data with a frame on channel 6 " +
		"that contains the channel byte and the byte count as a big-endian uint32. "
	execFrames = frames + "The first message is a text message with a JSON ExecSpec. " +
		"Channels: 0 stdin, 1 stdout, 2 stderr, 3 terminal resize (JSON), " +
		"4 end of stdin, 5 result (JSON: {code}, or {error} with code and message). " +
		"When the client disconnects, the process and its children are terminated unless they ignore SIGHUP. " +
		"With ?terminal, the process runs in a persistent terminal and survives disconnects. " +
		"The command starts only if you don't already have a terminal with that number; an ExecSpec without a command closes the terminal. " +
		"The output starts with up to 1 MiB of scrollback and contains markers of the form ESC ] 7180 ; TEXT BEL, where TEXT is " +
		"replayed (end of scrollback), moved (another client attached) or ended;CODE (the process exited)."
	forwardFrames = frames + "Channels: 0 data (both directions), 4 end of the sender's data, 5 close both directions."
)

// returnWebSocket returns a route option that documents an upgrade to a WebSocket.
func returnWebSocket(r *api.Router, description string) func(*huma.Operation) {
	// OpenAPI has no place for WebSocket messages, and huma leaves out the schemas that nothing refers to.
	messages := []*huma.Schema{api.SchemaOf[process.ExecSpec](r), api.SchemaOf[stream.End](r)}

	return func(op *huma.Operation) {
		op.DefaultStatus = http.StatusSwitchingProtocols
		op.Description = description
		op.Responses["101"] = &huma.Response{
			Description: "WebSocket connection (RFC 6455)",
			Extensions:  map[string]any{"x-messages": messages},
		}
	}
}

func exec(ctx context.Context, v *api.View, in *execInput) (*huma.StreamResponse, error) {
	var to stream.Target
	if in.Terminal != 0 {
		// Derive the terminal's name from the caller's, so that a request can't name another user's terminal.
		to.Terminal = fmt.Sprintf("%x-%d", sha256.Sum256([]byte(v.Caller.User)), in.Terminal)
	}
	return serveStream(ctx, v, &in.ContainerTarget, to)
}

func forward(ctx context.Context, v *api.View, in *forwardInput) (*huma.StreamResponse, error) {
	return serveStream(ctx, v, &in.ContainerTarget, stream.Target{Port: in.Port})
}

// serveStream connects the client to a port or a process in an instance's container. Errors before the WebSocket
// upgrade, such as a closed port, are ordinary HTTP error responses. After the upgrade, the container's node handles
// all frames.
func serveStream(
	ctx context.Context, v *api.View, in *ContainerTarget, to stream.Target,
) (*huma.StreamResponse, error) {
	w, r := in.HTTP()
	if !strings.EqualFold(r.Header.Get("Upgrade"), "websocket") {
		return nil, api.NewProblem(http.StatusUpgradeRequired, model.CodeMalformed,
			"this endpoint requires a WebSocket. Use berth exec NAME or berth port-forward NAME PORT", nil)
	}
	if err := access.CheckOrigin(r); err != nil {
		return nil, err
	}

	inst, err := v.FindOwnInstance(in.ID, in.Ref())
	if err != nil {
		return nil, err
	}

	run, agent, err := findContainer(v, inst)
	if err != nil {
		return nil, err
	}

	// If the instance belongs to another user, Enter records the kind of access in the audit log.
	accessKind := state.EnterByExec
	if to.Port != 0 {
		accessKind = state.EnterByPort
	} else if to.Terminal != "" {
		accessKind = state.EnterByTerminal
	}

	ctx, stop, err := v.Enter(ctx, run.Instance, accessKind)
	if err != nil {
		return nil, err
	}
	defer stop()

	// Count the stream, so that a server that's shutting down can wait for it.
	v.Streams.Add(1)
	defer v.Streams.Done()

	to.Run = run.ID
	if err := stream.Serve(w, r.WithContext(ctx), agent, to); err != nil {
		return nil, v.ShutdownError(err)
	}
	return api.Answered(), nil // the response has already been written
}

// findContainer returns an instance's run and the agent on the run's node. It fails if the run doesn't currently have a
// container. It doesn't check permissions.
func findContainer(v *api.View, inst *model.Instance) (*model.Run, model.NodeService, error) {
	run := v.Run(inst.Run)
	if err := inst.CheckContainer(run); err != nil {
		return nil, nil, err
	}
	agent, err := v.Service.Cluster.Node(run.Node)
	return run, agent, err
}
