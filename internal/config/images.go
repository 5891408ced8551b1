package config

import (
	"fmt"

	"berth/model/oci"
)

// Images configures pulls and the removal of unused images.
type Images struct {
	AllowedRegistries []string `toml:"allowed_registries" reload:"true" help:"registries that images may come from; empty: all"`
	MaxGiB            int64    `toml:"max_gib" reload:"true" help:"largest size of one unpacked image in GiB"`
	WorkspaceGiB      int64    `toml:"workspace_gib" reload:"true" help:"space on this node for the images that the members of one workspace have imported, in GiB; 0: members can't import images"`
	MemberGiB         int64    `toml:"member_gib" reload:"true" help:"part of workspace_gib for the images of one member, in GiB"`
	Keep              []string `toml:"keep" reload:"true" help:"images that are never removed, such as ghcr.io/lab/*"`
}

func (i *Images) validate() error {
	for _, host := range i.AllowedRegistries {
		if _, err := oci.ParseRegistry(host); err != nil {
			return fmt.Errorf("config: images.allowed_registries: %w", err)
		}
	}
	switch {
	case max(i.MaxGiB, i.WorkspaceGiB, i.MemberGiB) > maxSize:
		return fmt.Errorf("config: images.max_gib, workspace_gib and member_gib can be at most %d", maxSize)
	case i.MaxGiB < 1:
		return fmt.Errorf("config: images.max_gib %d: want at least 1", i.MaxGiB)
	case i.WorkspaceGiB < 0:
		return fmt.Errorf("config: images.workspace_gib %d: want 0 or more", i.WorkspaceGiB)
	case i.MemberGiB < 1:
		return fmt.Errorf("config: images.member_gib %d: want at least 1", i.MemberGiB)
	}
	return nil
}
