// Package btftypes looks up fields in kernel type information (BTF) for BPF programs.
package btftypes

import "github.com/cilium/ebpf/btf"

// FindMember looks up a member of parent by name, including inside anonymous structs and unions. The result's offset
// includes parent's offset.
func FindMember(parent btf.Member, name string) (btf.Member, bool) {
	var members []btf.Member
	switch t := btf.UnderlyingType(parent.Type).(type) {
	case *btf.Struct:
		members = t.Members
	case *btf.Union:
		members = t.Members
	}

	for _, member := range members {
		member.Offset += parent.Offset
		if member.Name == name {
			return member, true
		}
		if member.Name == "" { // an anonymous struct or union
			if nested, ok := FindMember(member, name); ok {
				return nested, true
			}
		}
	}
	return btf.Member{}, false
}
