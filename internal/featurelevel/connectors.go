package featurelevel

// ConnectorState is the level from which a cluster records the deletions of connectors, and more of a bridge's state in its lease.
const ConnectorState = 19
