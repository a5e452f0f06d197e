// The icons in use, from Lucide. Only those listed here are bundled.
export {
	Activity as activity, Archive as archive, ArrowDown as down, ArrowLeftRight as exchange, ArrowRight as arrow, ArrowUp as up, BadgeCheck as certificate, Ban as ban,
	BookOpen as book, Braces as braces, Cable as cable, ChartLine as chart, Check as check, ChevronDown as expanded, ChevronRight as collapsed, Circle as off,
	CircleCheck as good, Copy as copy, Cpu as device, Database as database, Download as download, Eye as show, EyeOff as hide, Factory as site, Flag as flag, HardDrive as disk, History as history, Inbox as inbox, Info as info,
	KeyRound as key, Layers as layers, LayoutDashboard as overview, ListTree as tree, LogOut as logout, Menu as menu, OctagonAlert as critical, Pause as pause, Play as play,
	Plus as plus, Puzzle as plugin, RadioTower as radio, RefreshCw as refresh, Rocket as rocket, Route as route, Rss as rss, ScrollText as log, Search as search, Send as send,
	Server as server, Settings as settings, ShieldCheck as shield, SquareTerminal as terminal, Table2 as table, TriangleAlert as warning, Upload as upload,
	UserRound as user, UsersRound as users, Workflow as workflow, X as close,
} from 'lucide'
