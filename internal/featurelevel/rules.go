package featurelevel

// RuleCreation is the level from which a stored rule has the time of its creation.
const RuleCreation = 19
