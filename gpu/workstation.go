package gpu

import "regexp"

// workstationTypes matches the canonical type names of desktop and laptop GPUs.
var workstationTypes = regexp.MustCompile(`GEFORCE|RTX|QUADRO|TITAN|LAPTOP|^(T[0-9]{3,4}|GB10)(-|$)`)

// IsWorkstationCard reports whether the GPU is made for desktops or laptops. The speeds of such cards are hard to
// compare: their slots aren't all alike, the same model varies by manufacturer, and they adjust their clocks to
// temperature and power.
func (i *Info) IsWorkstationCard() bool { return workstationTypes.MatchString(i.Type) }
