package nodeapi

import (
	"encoding/hex"
	"fmt"

	"berth/model"
)

// addGangSecret gives a rank of a gang (jobs that start together) the secret from which all ranks derive their SSH
// keys. Each attempt of each gang has another secret, so the node of an earlier attempt can't log in.
func (s *Server) addGangSecret(a *model.Assignment, run *model.Run) {
	if a.Gang == nil {
		return
	}
	if a.Secrets == nil {
		a.Secrets = map[string]model.Secret{}
	}
	key := s.cluster.DeriveKey(fmt.Sprintf("ssh in gang %s, attempt %d", run.Group, run.Attempt))
	a.Secrets[model.GangSecretKey] = model.NewSecret(hex.EncodeToString(key))
}
