package config

import (
	"fmt"

	"berth/model/oci"
)

// Images configures which container images can be pulled, how much disk space they can use, and which unused ones are
// protected from cleanup.
type Images struct {
	AllowedRegistries []string `toml:"allowed_registries" reload:"true" help:"registries that images can be pulled from (default: all)"`
	MaxGiB            int64    `toml:"max_gib" reload:"true" help:"max unpacked size per image in GiB"`
	WorkspaceGiB      int64    `toml:"workspace_gib" reload:"true" help:"per-workspace quota for imported images on this node, in GiB (0 to disable imports by members)"`
	MemberGiB         int64    `toml:"member_gib" reload:"true" help:"per-member quota for imported images, in GiB (counts toward workspace_gib)"`
	Keep              []string `toml:"keep" reload:"true" help:"images to protect from cleanup, e.g. ghcr.io/lab/*"`
}

func (i *Images) validate() error {
	for _, host := range i.AllowedRegistries {
		if _, err := oci.ParseRegistry(host); err != nil {
			return fmt.Errorf("config: images.allowed_registries: %w", err)
		}
	}

	switch {
	case max(i.MaxGiB, i.WorkspaceGiB, i.MemberGiB) > maxSize:
		return fmt.Errorf("config: images.max_gib, workspace_gib and member_gib can't exceed %d", maxSize)
	case i.MaxGiB < 1:
		return fmt.Errorf("config: images.max_gib must be at least 1 (got %d)", i.MaxGiB)
	case i.WorkspaceGiB < 0:
		return fmt.Errorf("config: images.workspace_gib can't be negative (got %d)", i.WorkspaceGiB)
	case i.MemberGiB < 1:
		return fmt.Errorf("config: images.member_gib must be at least 1 (got %d)", i.MemberGiB)
	}
	return nil
}
