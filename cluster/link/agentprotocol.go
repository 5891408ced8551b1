package link

import (
	"berth/model"
	"berth/model/oci"
)

// Servers call other nodes' agents over HTTP. This file has the paths and message types shared by the client (Agent)
// and the server (ServeAgent).

// Paths that an agent serves.
const (
	pathImport      = "/agent/import"
	pathSave        = "/agent/save-image"
	pathSaveSpace   = "/agent/save-space"
	pathPublish     = "/agent/publish-image"
	pathFindSecrets = "/agent/find-secrets"
	pathPull        = "/agent/pull"
	pathResolve     = "/agent/resolve"
	pathRemove      = "/agent/remove"
	pathPulling     = "/agent/pulling"
	pathStream      = "/agent/stream"
	pathLogs        = "/agent/logs"
	pathOpenDisk    = "/agent/open-disk"
	pathStoreUpload = "/agent/store-upload"
	pathListChunks  = "/agent/upload-chunks"
	pathReadUpload  = "/agent/upload"
	pathBlob        = "/agent/blob"
	pathCopyFrom    = "/agent/copy-from"
	pathList        = "/agent/list-files"
	pathMeasure     = "/agent/measure-results"
	pathCopyTo      = "/agent/copy-to"
	pathHealthCheck = "/agent/check-gpus-compute"
	pathWarnings    = "/agent/warnings"
	pathSamples     = "/agent/samples"
	pathRunSamples  = "/agent/run-samples"
	pathRunMetrics  = "/agent/run-metrics"
	pathDiskFiles   = "/agent/disk-files"
	pathHistory     = "/agent/metrics-history"

	pathSendDisk      = "/agent/disks/send"
	pathListReceived  = "/agent/disks/list-received"
	pathReceiveDisk   = "/agent/disks/receive"
	pathReceiveStatus = "/agent/disks/receive-status"
	pathPutObject     = "/agent/backups/put"
	pathGetObject     = "/agent/backups/get"
	pathListObjects   = "/agent/backups/list"
	pathDeleteObjects = "/agent/backups/delete"
	pathSyncObjects   = "/agent/backups/sync"
)

// Login is a model.RegistryLogin with the password in plain text. That's safe to send, because the connection is
// encrypted and the peer is a node in this cluster.
type Login struct {
	Host     string `json:"host"`
	Username string `json:"username"`
	Password string `json:"password"`
}

// NewLogin converts a login for sending to another node. It returns nil if l is nil.
func NewLogin(l *model.RegistryLogin) *Login {
	if l == nil {
		return nil
	}
	return &Login{l.Host, l.Username, l.Password.Reveal()}
}

// Registry converts a received login to a model.RegistryLogin. It returns nil if l is nil.
func (l *Login) Registry() *model.RegistryLogin {
	if l == nil {
		return nil
	}
	return &model.RegistryLogin{Host: l.Host, Username: l.Username, Password: model.NewSecret(l.Password)}
}

// imageSource is the wire form of a model.ImageSource, which includes the registry password.
type imageSource struct {
	model.ImageSource
	Login *Login `json:"login,omitempty"`
}

func toWire(s model.ImageSource) imageSource { return imageSource{s, NewLogin(s.Login)} }

func (w imageSource) source() model.ImageSource {
	w.ImageSource.Login = w.Login.Registry()
	return w.ImageSource
}

// Request and response bodies that carry more than one value.
type (
	logsRequest struct {
		Run string `json:"run"`
		model.LogSpec
	}
	pathRequest struct {
		Run  string `json:"run"`
		Path string `json:"path"`
	}
	saveRequest struct {
		Instruction model.SaveInstruction `json:"order"`
		Base        imageSource           `json:"base"` // Instruction.Base with its registry password
	}
	publishRequest struct {
		Reference string   `json:"reference"`
		Name      string   `json:"name"`
		Needed    []string `json:"needed"` // digests of images to keep even if they lose their name
	}
	removeRequest struct {
		Reference string   `json:"reference"`
		Needed    []string `json:"needed"` // as in publishRequest
	}
	blobRequest struct {
		Blob   oci.Blob `json:"blob"`
		Offset int64    `json:"offset"`
	}
	uploadRequest struct {
		ID     string `json:"id"`
		Offset int64  `json:"offset"`
	}
	pullingResponse struct {
		Progress oci.PullProgress `json:"progress"`
		Pulling  bool             `json:"pulling"`
	}
	empty struct{}
)

type chunksRequest struct {
	Uploader string `json:"uploader"`
	Name     string `json:"name"`
}

// maxChunksResponse limits the response to a chunksRequest, in bytes. It's large enough for chunked.MaxIndexed hashes.
const maxChunksResponse = 4 << 20

// copyFromRequest is the request for pathCopyFrom.
type copyFromRequest struct {
	pathRequest
	// MaxCollectedBytes is set for a backup of results. A node that doesn't know it has collected at most 2 GiB.
	MaxCollectedBytes int64 `json:"max_collected_bytes,omitempty"`
}

// copyToResponse is the response from pathCopyTo.
type copyToResponse struct {
	Notice string `json:"notice,omitempty"`
}
