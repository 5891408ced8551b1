package cli

import (
	"errors"

	"berth/api/client"
	"berth/internal/message"
	"berth/model"
)

// explainVersionMismatch adds both versions to the error from a berthd that didn't recognize a request, if its version
// isn't this client's. It returns other errors unchanged.
func explainVersionMismatch(err error, clientVersion string) error {
	unknown, ok := errors.AsType[*client.UnknownError](err)
	if !ok || unknown.Version == clientVersion {
		return err
	}

	// The daemon answers an unknown route with "not found", which a script would take to mean a missing object.
	if len(unknown.Fields) == 0 {
		return model.Errorf(model.CodeConflict, "berthd %s doesn't support this command", unknown.Version).
			Advise("This client is %s. Install the same version of both", clientVersion)
	}

	// An unknown field or value could also be a typo, so keep the daemon's error.
	return message.Errorf("%w", err).Advise(
		"berthd is %s, but this client is %s. If the request is valid, install the same version of both",
		unknown.Version, clientVersion)
}
