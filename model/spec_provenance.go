package model

import (
	"strings"
)

// Provenance records which code an instance was created from: the git commit, and the archive of files that the client
// uploaded. The instance forgets the upload itself (Options.Upload) after its first start, but keeps this record.
type Provenance struct {
	Commit  string `json:"commit,omitempty" cbor:"1,keyasint,omitempty" doc:"git commit that was checked out, as reported by the client"`
	Branch  string `json:"branch,omitempty" cbor:"2,keyasint,omitempty"`
	IsDirty bool   `json:"dirty,omitempty" cbor:"3,keyasint,omitempty" doc:"whether the upload has changes or files that aren't in the commit"`
	Upload  string `json:"upload_digest,omitempty" cbor:"4,keyasint,omitempty" doc:"digest of the upload; set by the server if the request has an upload"`
}

// WithUpload returns a copy of p that records the upload's digest. p may be nil.
func (p *Provenance) WithUpload(u *Upload) *Provenance {
	var updated Provenance
	if p != nil {
		updated = *p
	}

	_, digest, _ := strings.Cut(u.ID, "-") // the ID is UPLOADER-SHA256
	updated.Upload = "sha256:" + digest
	return &updated
}

func (p *Provenance) validate() error {
	if p == nil {
		return nil
	}

	const sha1Digits, sha256Digits = 40, 64
	fullLength := len(p.Commit) == sha1Digits || len(p.Commit) == sha256Digits
	onlyHex := strings.Trim(p.Commit, "0123456789abcdef") == ""
	if p.Commit != "" && (!fullLength || !onlyHex) {
		return InvalidField("provenance.commit", "must be a full commit hash (got %.70q)", p.Commit)
	}

	if err := validateName("provenance.branch", p.Branch, MaxName); err != nil {
		return err
	}
	return validateName("provenance.upload_digest", p.Upload, MaxName)
}
