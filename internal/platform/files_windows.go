package platform

import (
	"cmp"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"unsafe"

	"golang.org/x/sys/windows"
)

// ReadFlags open a file that another program may have replaced. No directory of Windows has pipes, and os.Root follows no
// link out of its directory.
const ReadFlags = os.O_RDONLY

// ResolveLinks returns the absolute path of an existing file without links, junctions and short names such as GIT~1.
// filepath.EvalSymlinks doesn't resolve junctions.
func ResolveLinks(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	name := make([]uint16, windows.MAX_LONG_PATH)
	if _, err := windows.GetFinalPathNameByHandle(windows.Handle(f.Fd()), &name[0], uint32(len(name)), 0); err != nil {
		return "", &fs.PathError{Op: "resolve symlinks in", Path: path, Err: err}
	}
	return strings.NewReplacer(`\\?\UNC\`, `\\`, `\\?\`, "").Replace(windows.UTF16ToString(name)), nil
}

// CreatePrivate creates a new file that only this user and the system can read, whatever its directory allows.
func CreatePrivate(path string) (*os.File, error) {
	me, err := windows.GetCurrentProcessToken().GetTokenUser()
	if err != nil {
		return nil, err
	}

	rights, err := windows.SecurityDescriptorFromString(fmt.Sprintf("O:%sD:P(A;;FA;;;%[1]s)(A;;FA;;;SY)", me.User.Sid))
	if err != nil {
		return nil, err
	}

	name, err := windows.UTF16PtrFromString(path)
	if err != nil {
		return nil, err
	}

	security := &windows.SecurityAttributes{
		Length:             uint32(unsafe.Sizeof(windows.SecurityAttributes{})),
		SecurityDescriptor: rights,
	}

	handle, err := windows.CreateFile(name, windows.GENERIC_READ|windows.GENERIC_WRITE, 0, security, windows.CREATE_NEW, windows.FILE_ATTRIBUTE_NORMAL, 0)
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: path, Err: err}
	}
	return os.NewFile(uintptr(handle), path), nil
}

// FindExposure returns nil if the access list of a file admits only this user, administrators and the system.
func FindExposure(path string, _ fs.FileInfo) *Exposure {
	unknown := &Exposure{"can't read its ACL", "move the file to an NTFS drive"}
	rights, err := windows.GetNamedSecurityInfo(path, windows.SE_FILE_OBJECT, windows.DACL_SECURITY_INFORMATION)
	if err != nil || rights == nil {
		return unknown
	}

	list, _, err := rights.DACL()
	if err != nil || list == nil {
		return unknown
	}

	for i := range uint32(list.AceCount) {
		var entry *windows.ACCESS_ALLOWED_ACE
		if windows.GetAce(list, i, &entry) != nil || entry.Header.AceType > windows.ACCESS_DENIED_ACE_TYPE {
			return unknown
		}
		if other := otherAccount((*windows.SID)(unsafe.Pointer(&entry.SidStart))); other != "" && entry.Header.AceType == windows.ACCESS_ALLOWED_ACE_TYPE {
			return &Exposure{other + " has access", "remove that permission under Properties > Security"}
		}
	}
	return nil
}

// OtherOwner names the owner of a file, or returns "" for this user, administrators and the system. The owner of a link
// counts as unknown, because a path stands for both the link and its target.
func OtherOwner(path string, info fs.FileInfo, _ string) string {
	rights, err := windows.GetNamedSecurityInfo(path, windows.SE_FILE_OBJECT, windows.OWNER_SECURITY_INFORMATION)
	if err == nil && rights != nil && info.Mode().Type() != fs.ModeSymlink {
		if owner, _, err := rights.Owner(); err == nil && owner != nil {
			return otherAccount(owner)
		}
	}
	return "unknown"
}

func otherAccount(id *windows.SID) string {
	me, err := windows.GetCurrentProcessToken().GetTokenUser()
	if err == nil && id.Equals(me.User.Sid) || id.IsWellKnown(windows.WinBuiltinAdministratorsSid) || id.IsWellKnown(windows.WinLocalSystemSid) {
		return ""
	}
	name, _, _, _ := id.LookupAccount("") // empty after an error
	return cmp.Or(name, id.String())
}
