// The English texts. They define the shape that every other language must match.
import frame from './en/frame'
import integration from './en/integration'
import monitoring from './en/monitoring'
import security from './en/security'
import settings from './en/settings'
import sites from './en/sites'
import streams from './en/streams'
import traffic from './en/traffic'
import usage from './en/usage'

const en = { ...frame, ...integration, ...monitoring, ...security, ...settings, ...sites, ...streams, ...traffic, ...usage }

export default en
export type Texts = typeof en
