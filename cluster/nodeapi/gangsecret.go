package nodeapi

import (
	"encoding/hex"
	"fmt"

	"berth/model"
)

// gangPurpose is the format of the purpose string from which a gang's secret is derived.
const gangPurpose = "ssh in gang %s, attempt %d"

// addGangSecret gives a rank of a gang (jobs that start together) the secret from which all ranks derive their SSH
// keys. The secret differs for every gang and attempt, so a node from an earlier attempt can't log in.
func (s *Server) addGangSecret(a *model.Assignment, run *model.Run) {
	if a.Gang == nil {
		return
	}
	if a.Secrets == nil {
		a.Secrets = map[string]model.Secret{}
	}

	// Use the oldest key, so that the ranks agree even if a key is added while they're starting.
	key := s.cluster.DeriveKeys(fmt.Sprintf(gangPurpose, run.Group, run.Attempt)).Oldest()
	a.Secrets[model.GangSecretKey] = model.NewSecret(hex.EncodeToString(key.Secret))
}
