package gpu

import "regexp"

var workstationTypes = regexp.MustCompile(`GEFORCE|RTX|QUADRO|TITAN|LAPTOP|^(T[0-9]{3,4}|GB10)(-|$)`)

// IsWorkstationCard reports whether the GPU is made for desktops or laptops. Such cards are hard to compare: their
// slots aren't all alike, the same model varies by manufacturer, and they adjust their speed to temperature and power.
func (i *Info) IsWorkstationCard() bool { return workstationTypes.MatchString(i.Type) }
