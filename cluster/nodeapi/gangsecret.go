package nodeapi

import (
	"encoding/hex"
	"fmt"

	"berth/model"
)

// gangPurpose is the format of the label that a gang's secret is derived with. Its arguments are the gang's ID and the
// attempt number.
const gangPurpose = "ssh in gang %s, attempt %d"

// addGangSecret adds a shared secret to the assignment if the run belongs to a gang, which is a set of jobs that start
// together. Each of those jobs, called a rank, derives its SSH keys from the secret. The secret differs for every gang
// and attempt, so a node from an earlier attempt can't log in.
func (s *Server) addGangSecret(a *model.Assignment, run *model.Run) {
	if a.Gang == nil {
		return
	}
	if a.Secrets == nil {
		a.Secrets = map[string]model.Secret{}
	}

	// Derive from the cluster's oldest key, so that all ranks get the same secret even if a key is added while they're
	// starting.
	key := s.cluster.DeriveKeys(fmt.Sprintf(gangPurpose, run.Group, run.Attempt)).Oldest()
	a.Secrets[model.GangSecretKey] = model.NewSecret(hex.EncodeToString(key.Secret))
}
