package main

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"net/url"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/moby/sys/user"

	"berth/cluster/leader"
	"berth/gpu/nvml"
	"berth/metrics"
	"berth/model"
	"berth/model/oci"
	"berth/runtime/containerd"
	"berth/runtime/network"
	"berth/state/backup"
)

// validateHTTPListen accepts loopback addresses only, because HTTP without TLS must not leave the
// host.
func validateHTTPListen(address string) error {
	if address == "" {
		return nil
	}
	ap, err := netip.ParseAddrPort(address)
	if err != nil {
		return fmt.Errorf("config: http_listen %q: want an address and a port, such as 127.0.0.1:7180: %w", address, err)
	}
	if !ap.Addr().IsLoopback() {
		return fmt.Errorf("config: http_listen %q: plain HTTP is served on loopback addresses only, such as 127.0.0.1:%d", address, ap.Port())
	}
	return nil
}

// validateListenPort accepts a port without an address, which means all addresses.
func validateListenPort(key, address string) error {
	if _, err := net.ResolveTCPAddr("tcp", address); err != nil && address != "" {
		return fmt.Errorf("config: %s %q: want [address]:port, such as :7181 or 10.0.0.5:7181: %w", key, address, err)
	}
	return nil
}

func (c *Config) validateAPIAccess() error {
	switch {
	case c.Limits.Connections < 0:
		return errors.New("config: limits.connections can't be negative; 0 means no limit")
	case c.Limits.RequestsPerSecond < 0:
		return errors.New("config: limits.requests_per_second can't be negative; 0 means no limit")
	case (c.TLS.Certificate == "") != (c.TLS.Key == ""):
		return errors.New("config: tls.certificate and tls.key need each other: set both or neither")
	case c.TLS.API && c.TLSListen == "":
		return errors.New("config: tls.api needs tls_listen, such as :7181")
	case c.TLS.Domain != "" && (c.TLS.Certificate == "" && len(c.ACME.Names) == 0 || model.ValidateDomain("tls.domain", c.TLS.Domain) != nil):
		return fmt.Errorf("config: tls.domain %q: want a host name in lower case, such as gpu.lab, and tls.certificate or acme.names for gpu.lab and *.gpu.lab", c.TLS.Domain)
	case c.TLS.Certificate != "" && !c.TLS.API:
		return errors.New("config: tls.certificate has no effect without tls.api = true")
	}
	return nil
}

func (a *AuthConfig) validate() error {
	switch {
	case !a.isEnabled():
		if a.ClientID+a.Audience+a.WorkspaceClaim+a.RoleClaim+a.AdminRole != "" {
			return errors.New("config: [auth] needs issuer, such as https://login.lab, or jwks_file")
		}
	case a.Issuer != "" && !isHTTPURL(a.Issuer):
		return fmt.Errorf("config: auth.issuer %q: want a URL, such as https://login.lab/realms/gpu", a.Issuer)
	case a.Audience == "":
		return errors.New("config: auth.audience is empty: set it to berth's client id, or tokens for any other program of the provider would be accepted")
	case a.ClientID != "" && a.Issuer == "":
		return errors.New("config: auth.client_id needs auth.issuer, where people sign in")
	case a.ClientID == "" && a.ClientSecretFile != "":
		return errors.New("config: auth.client_secret_file needs auth.client_id")
	case !slices.Contains(a.Scopes, "openid"):
		return fmt.Errorf("config: auth.scopes %q: openid must be among them", a.Scopes)
	case a.KeyDays < 0 || a.KeyDays > 3650:
		return fmt.Errorf("config: auth.key_days %d: want 0 to 3650", a.KeyDays)
	case a.AdminRole != "" && a.RoleClaim == "":
		return errors.New("config: auth.admin_role needs auth.role_claim: set the claim that has the role")
	}
	return nil
}

func isHTTPURL(text string) bool {
	u, err := url.Parse(text)
	return err == nil && u.Host != "" && (u.Scheme == "https" || u.Scheme == "http")
}

// isBelowRoot reports whether a path is absolute, clean, and not the root itself.
func isBelowRoot(path string) bool {
	return filepath.IsAbs(path) && filepath.Clean(path) == path && path != "/"
}

// isEnabled reports whether the API accepts tokens of an identity provider.
func (a *AuthConfig) isEnabled() bool { return a.Issuer != "" || a.JWKSFile != "" }

func (g *GPUConfig) validate() error {
	switch g.Sharing {
	case "", "timeslice":
	case "mps":
		return errors.New(`config: gpu.sharing "mps" isn't supported: set "timeslice", or leave it empty to offer whole GPUs only`)
	default:
		return fmt.Errorf("config: gpu.sharing %q isn't timeslice (empty: whole GPUs only)", g.Sharing)
	}
	for _, name := range g.Tolerate {
		if name == "" || strings.Contains(name, "/") {
			return fmt.Errorf("config: gpu.tolerate holds names of processes, such as Xorg; %q isn't one: ps -e -o comm lists them", name)
		}
	}
	if err := model.FaultPolicy(g.OnFault).Validate("gpu.on_fault"); err != nil {
		return fmt.Errorf("config: %w", err)
	}
	for _, uuid := range slices.Concat(g.Include, g.Exclude) {
		if !nvml.IsUUID(uuid) {
			return fmt.Errorf("config: [gpu] include and exclude hold UUIDs, such as GPU-85ee7a79-…; %q isn't one: `%s` lists them", uuid, nvml.ListCommand)
		}
	}
	return nil
}

func (c *Config) validateNetwork() error {
	if _, err := network.New(c.containerNetwork(nil)); err != nil {
		return fmt.Errorf("config: %w", err)
	}
	if _, err := netip.ParseAddr(c.Network.PublishAddress); err != nil && c.Network.PublishAddress != "" {
		return fmt.Errorf("config: network.publish_address %q: want an address of this host, such as 127.0.0.1", c.Network.PublishAddress)
	}
	if _, ok := model.ParseGangAddress(c.Network.GangAddress); !ok && c.Network.GangAddress != "" {
		return fmt.Errorf("config: network.gang_address %q: want an IPv4 address at which other hosts reach this host, such as 10.0.0.5", c.Network.GangAddress)
	}
	// Linux gives the ports from 32768 on to the connections of all programs.
	if port := c.Network.GangPort; port < 1 || port > 32767 {
		return fmt.Errorf("config: network.gang_port %d is outside 1 to 32767", port)
	}
	_, err := c.Network.portRange()
	return err
}

// portRange returns the first and the last host port for published ports.
func (n *NetworkConfig) portRange() ([2]int, error) {
	first, last, _ := strings.Cut(n.PortRange, "-")
	from, err1 := strconv.Atoi(first)
	to, err2 := strconv.Atoi(last)
	if err1 != nil || err2 != nil || from < 1024 || to > 65535 || from > to {
		return [2]int{}, fmt.Errorf("config: network.port_range %q: want first-last between 1024 and 65535, such as 30000-32767", n.PortRange)
	}
	return [2]int{from, to}, nil
}

// maxSize is the largest size in MiB or GiB. Much larger numbers overflow as bytes, and would allow nothing.
const maxSize = 1_000_000_000

func (i *ImagesConfig) validate() error {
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

func (l *LogsConfig) validate() error {
	if l.MaxMiB < 1 || l.MaxMiB > maxSize {
		return fmt.Errorf("config: logs.max_mib %d: want 1 to %d", l.MaxMiB, maxSize)
	}
	return nil
}

func (h *HistoryConfig) validate() error {
	switch {
	case h.KeepDays < 1 || h.KeepDays > 3650:
		return fmt.Errorf("config: history.keep_days %d: want 1 to 3650", h.KeepDays)
	case h.Export != "" && !filepath.IsAbs(h.Export):
		return fmt.Errorf("config: history.export %q: want the absolute path of a file, such as /var/lib/berth/ledger.jsonl", h.Export)
	case h.AuditExport != "" && (!filepath.IsAbs(h.AuditExport) || h.AuditExport == h.Export):
		return fmt.Errorf("config: history.audit_export %q: want the absolute path of another file than history.export, such as /var/lib/berth/audit.jsonl", h.AuditExport)
	case h.EventsDir != "" && !filepath.IsAbs(h.EventsDir):
		return fmt.Errorf("config: history.events_dir %q: want the absolute path of a directory, such as /var/log/berth", h.EventsDir)
	}
	return nil
}

func (h *HistoryConfig) leaderConfig() leader.HistoryConfig {
	return leader.HistoryConfig{Retention: time.Duration(h.KeepDays) * 24 * time.Hour, LedgerExport: h.Export, AuditExport: h.AuditExport}
}

func (s *SnapshotsConfig) validate() error {
	every, err := time.ParseDuration(s.Every)
	switch {
	case err != nil || every < 0 || every > 0 && every < time.Minute:
		return fmt.Errorf("config: snapshots.every %q: want at least one minute, such as 30m or 24h, or 0 for no snapshots", s.Every)
	case s.Keep < 1 || s.Keep > 10_000:
		return fmt.Errorf("config: snapshots.keep %d: want 1 to 10000", s.Keep)
	case s.Dir != "" && !filepath.IsAbs(s.Dir):
		return fmt.Errorf("config: snapshots.dir %q: want the absolute path of a directory, such as /mnt/backup/berth", s.Dir)
	}
	return nil
}

func (c *Config) snapshotSchedule() backup.ScheduleConfig {
	every, _ := time.ParseDuration(c.Snapshots.Every) // validate has checked the duration
	return backup.ScheduleConfig{Dir: cmp.Or(c.Snapshots.Dir, filepath.Join(c.DataDir, "snapshots")), Interval: every, MaxFiles: int(c.Snapshots.Keep)}
}

func (m *MetricsConfig) validate() error {
	if !metrics.DCGMNames(m.DCGM).IsValid() {
		return fmt.Errorf("config: metrics.dcgm %q: want the version of dcgm-exporter whose names you use: 4.8 (or older), 4.9 (or newer) or both", m.DCGM)
	}
	if m.Listen == "" {
		if m.TLSCert != "" || m.TLSKey != "" || m.BearerFile != "" {
			return errors.New("config: metrics.tls_cert, tls_key and bearer_file need metrics.listen, such as 0.0.0.0:7182")
		}
		return nil
	}
	if _, err := netip.ParseAddrPort(m.Listen); err != nil {
		return fmt.Errorf("config: metrics.listen %q: want an address and a port, such as 0.0.0.0:7182: %w", m.Listen, err)
	}
	if (m.TLSCert == "") != (m.TLSKey == "") {
		return errors.New("config: metrics.tls_cert and metrics.tls_key need each other: set both or neither")
	}
	return nil
}

func validateRegistries(registries []RegistryConfig) error {
	seen := map[string]bool{}
	for _, r := range registries {
		host, err := oci.ParseRegistry(r.Host)
		if err != nil || seen[host] {
			return fmt.Errorf("config: [[registry]] host %q: want a host and port that no other [[registry]] has, such as registry.lab:5000", r.Host)
		}
		seen[host] = true
		for _, mirror := range r.Mirrors {
			if !isHTTPURL(mirror) {
				return fmt.Errorf("config: [[registry]] %s: mirror %q: want a URL, such as https://mirror.lab:5000", r.Host, mirror)
			}
		}
	}
	return nil
}

// subordinateIDs are the files with the ids that the host gives to its own users for containers.
var subordinateIDs = []string{"/etc/subuid", "/etc/subgid"}

func (c *IsolationConfig) validate() error {
	modes := []containerd.UserNamespaces{containerd.UserNamespacesAuto, containerd.UserNamespacesRequire, containerd.UserNamespacesOff}
	if !slices.Contains(modes, containerd.UserNamespaces(c.UserNamespace)) {
		return fmt.Errorf("config: isolation.user_namespace %q is none of require, auto, off", c.UserNamespace)
	}
	ids, err := containerd.ParseIDRange(c.IDRange)
	if err != nil {
		return fmt.Errorf("config: isolation.id_range: %w", err)
	}
	for _, file := range subordinateIDs {
		if err := checkOverlap(file, ids); err != nil {
			return fmt.Errorf("config: isolation.id_range %s: %w", c.IDRange, err)
		}
	}
	return nil
}

// checkOverlap returns an error if a file such as /etc/subuid gives ids of the range to a user of the
// host: processes of that user could then act on files and processes of containers. Entries of the
// user berth are allowed.
func checkOverlap(path string, ids containerd.IDRange) error {
	entries, err := user.ParseSubIDFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, e := range entries {
		if last := e.SubID + e.Count - 1; e.Name != "berth" && e.SubID <= ids.Last && last >= ids.First {
			return fmt.Errorf("%s gives %d-%d to user %s: choose a range that no user has", path, e.SubID, last, e.Name)
		}
	}
	return err
}

// ShareConfig is a directory of this host that the containers of several instances can use.
type ShareConfig struct {
	Name       string   `toml:"name"`
	Path       string   `toml:"path"`       // without symbolic links
	ReadOnly   *bool    `toml:"read_only"`  // default: true
	Workspaces []string `toml:"workspaces"` // ids or slugs; empty: all
}

// validateShares checks names and paths. The agent checks the directories while berthd runs, because their
// file systems may be mounted later.
func (c *Config) validateShares() error {
	if len(c.Shares) > model.MaxShares {
		return fmt.Errorf("config: there are %d [[share]]; at most %d", len(c.Shares), model.MaxShares)
	}
	seen := map[string]bool{}
	for _, s := range c.Shares {
		if err := model.ValidateLabel("name", s.Name, model.MaxSlug); err != nil || seen[s.Name] {
			return fmt.Errorf("config: [[share]] name %q: want a name that no other [[share]] has, of a-z, 0-9 and hyphens, such as imagenet", s.Name)
		}
		seen[s.Name] = true
		if !isBelowRoot(s.Path) {
			return fmt.Errorf("config: [[share]] %s: path %q: want the absolute path of a directory, such as /srv/imagenet", s.Name, s.Path)
		}
		for _, own := range []string{c.DataDir, c.RunDir} {
			if strings.HasPrefix(own+"/", s.Path+"/") || strings.HasPrefix(s.Path+"/", own+"/") {
				return fmt.Errorf("config: [[share]] %s: path %q: containers must not see %s, which has the files of berthd: choose another directory", s.Name, s.Path, own)
			}
		}
		if len(s.Workspaces) > model.MaxShareWorkspaces {
			return fmt.Errorf("config: [[share]] %s: %d workspaces; at most %d", s.Name, len(s.Workspaces), model.MaxShareWorkspaces)
		}
	}
	return nil
}

func (c *Config) shares() (all []model.Share) {
	for _, s := range c.Shares {
		all = append(all, model.Share{Name: s.Name, Path: s.Path, ReadOnly: s.ReadOnly == nil || *s.ReadOnly, Workspaces: s.Workspaces})
	}
	return all
}
