package nodeapi

import (
	"encoding/hex"
	"fmt"

	"berth/model"
)

const gangPurpose = "ssh in gang %s, attempt %d"

// addGangSecret gives a rank of a gang (jobs that start together) the secret from which all ranks derive their SSH
// keys. Each attempt of each gang has another secret, so the node of an earlier attempt can't log in.
func (s *Server) addGangSecret(a *model.Assignment, run *model.Run) {
	if a.Gang == nil {
		return
	}
	if a.Secrets == nil {
		a.Secrets = map[string]model.Secret{}
	}
	// The oldest key, so that ranks agree even if a key is added between their starts.
	key := s.cluster.DeriveKeys(fmt.Sprintf(gangPurpose, run.Group, run.Attempt)).Oldest()
	a.Secrets[model.GangSecretKey] = model.NewSecret(hex.EncodeToString(key.Secret))
}
