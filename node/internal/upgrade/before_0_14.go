package upgrade

// These steps concern the directories of 0.13.0 and earlier releases.
var before0_14 = []step{}
