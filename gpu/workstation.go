package gpu

import "regexp"

var workstationTypes = regexp.MustCompile(`GEFORCE|RTX|QUADRO|TITAN|LAPTOP|^(T[0-9]{3,4}|GB10)(-|$)`)

// IsWorkstationCard reports whether a GPU is made for desktop computers or laptops. Such hosts have unequal slots, cards of
// one model differ by their maker, and a card regulates its speed by its temperature and the available power.
func (i *Info) IsWorkstationCard() bool { return workstationTypes.MatchString(i.Type) }
