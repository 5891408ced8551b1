package images

import (
	"errors"
	"fmt"

	"berth/model"
	"berth/model/redact"
	"berth/runtime"
)

// Failure explains to the users of a run why its image can't be pulled.
type Failure struct {
	Reason      string // as reported for the run
	IsPermanent bool   // another try would fail too
	Message     string
	Err         error // the cause, without the context that callers have added
	code        model.Code
}

// kinds has the reasons of failures by the error of the runtime.
var kinds = []struct {
	cause error
	Failure
}{
	{runtime.ErrDenied, Failure{Reason: "registry_denied", IsPermanent: true, code: model.CodeDenied}},
	{runtime.ErrNotFound, Failure{Reason: model.ReasonImageMissing, IsPermanent: true, code: model.CodeNotFound}},
	{runtime.ErrPlatform, Failure{Reason: "wrong_platform", IsPermanent: true, code: model.CodeInvalid}},
	{runtime.ErrInvalid, Failure{Reason: "image_invalid", IsPermanent: true, code: model.CodeInvalid}},
	{runtime.ErrNoSpace, Failure{Reason: "no_space", code: model.CodeConflict}},
	{runtime.ErrRegistry, Failure{Reason: "registry_unavailable", code: model.CodeUnavailable}},
}

// explain returns the Failure for an error of a pull. The message names the node unless the registry is the cause.
func explain(image, node string, err error) Failure {
	f := Failure{Reason: "pull_failed", code: model.CodeInternal}
	for _, kind := range kinds {
		if errors.Is(err, kind.cause) {
			f = kind.Failure
			break
		}
	}

	f.Err = err
	f.Message = fmt.Sprintf("node %s can't pull image %s", node, image)
	if f.isOfRegistry() {
		f.Message = "image " + image
	}
	if explained := (*runtime.PullError)(nil); errors.As(err, &explained) {
		f.Err = explained
	}
	return f
}

// isOfRegistry reports whether the registry doesn't have the image, or refuses to send the image.
func (f *Failure) isOfRegistry() bool {
	return f.code == model.CodeDenied || f.code == model.CodeNotFound
}

// Explain returns the Failure for an error of PullForRun.
func (s *Store) Explain(image, digest string, err error) Failure {
	f := explain(image, s.cfg.Node, err)
	if !f.isOfRegistry() {
		return f
	}
	f.Message = fmt.Sprintf("image %s isn't on node %s", image, s.cfg.Node)
	for _, other := range s.known() {
		if other.Reference == image && other.Digest != digest {
			f.Message += fmt.Sprintf(" (a different image has that name: %s)", other.Digest)
		}
	}
	return f
}

// explainError converts an error of a registry to an API error.
func (s *Store) explainError(source model.ImageSource, err error) error {
	secrets := map[string]model.Secret{}
	if source.Login != nil {
		secrets[""] = source.Login.Password
	}
	if runtime.IsUnavailable(err) {
		return s.cfg.Unavailable(redact.Error(err, secrets))
	}
	f := explain(source.Reference, s.cfg.Node, err)
	return model.Errorf(f.code, "%s: %v", f.Message, redact.Error(f.Err, secrets))
}
