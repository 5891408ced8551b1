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

// ReadFlags are the flags for opening a file that another process may have replaced. Windows needs no extra flags:
// its directories can't contain pipes, and os.Root doesn't follow links out of its directory.
const ReadFlags = os.O_RDONLY

// ResolveLinks returns an existing file's absolute path, resolving symlinks, junctions and short names such as GIT~1.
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

	stripPrefix := strings.NewReplacer(`\\?\UNC\`, `\\`, `\\?\`, "")
	return stripPrefix.Replace(windows.UTF16ToString(name)), nil
}

// CreatePrivate creates a new file that only this user and SYSTEM can read, regardless of its directory's ACL.
func CreatePrivate(path string) (*os.File, error) {
	me, err := windows.GetCurrentProcessToken().GetTokenUser()
	if err != nil {
		return nil, err
	}

	// In SDDL: this user is the owner, nothing is inherited, and this user and SYSTEM have full access.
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

	handle, err := windows.CreateFile(name, windows.GENERIC_READ|windows.GENERIC_WRITE, 0, security,
		windows.CREATE_NEW, windows.FILE_ATTRIBUTE_NORMAL, 0)
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: path, Err: err}
	}
	return os.NewFile(uintptr(handle), path), nil
}

// FindExposure describes how other users can access a file. It returns nil if the file's ACL grants access only to
// this user, administrators and SYSTEM.
func FindExposure(path string, _ fs.FileInfo) *Exposure {
	unknown := &Exposure{Cause: "can't read its ACL", Remedy: "move the file to an NTFS drive"}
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
		if err := windows.GetAce(list, i, &entry); err != nil {
			return unknown
		}
		if entry.Header.AceType > windows.ACCESS_DENIED_ACE_TYPE { // neither a plain allow nor a plain deny
			return unknown
		}

		sid := (*windows.SID)(unsafe.Pointer(&entry.SidStart))
		other := otherAccount(sid)
		if other != "" && entry.Header.AceType == windows.ACCESS_ALLOWED_ACE_TYPE {
			return &Exposure{Cause: other + " has access", Remedy: "remove that permission under Properties > Security"}
		}
	}
	return nil
}

// OtherOwner returns the name of a file's owner if the file belongs to someone else. It returns "" if the owner is this
// user, administrators or SYSTEM. A symlink's owner is reported as unknown, because the path could refer to either the
// link or its target.
func OtherOwner(path string, info fs.FileInfo, _ string) string {
	rights, err := windows.GetNamedSecurityInfo(path, windows.SE_FILE_OBJECT, windows.OWNER_SECURITY_INFORMATION)
	if err != nil || rights == nil || info.Mode().Type() == fs.ModeSymlink {
		return "unknown"
	}

	owner, _, err := rights.Owner()
	if err != nil || owner == nil {
		return "unknown"
	}
	return otherAccount(owner)
}

// otherAccount names the account with the given SID. It returns "" for this user, administrators and SYSTEM.
func otherAccount(id *windows.SID) string {
	me, err := windows.GetCurrentProcessToken().GetTokenUser()
	if err == nil && id.Equals(me.User.Sid) {
		return ""
	}
	if id.IsWellKnown(windows.WinBuiltinAdministratorsSid) || id.IsWellKnown(windows.WinLocalSystemSid) {
		return ""
	}

	name, _, _, _ := id.LookupAccount("") // on error, fall back to the SID
	return cmp.Or(name, id.String())
}
