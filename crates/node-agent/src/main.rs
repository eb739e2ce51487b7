//! The binary of the node agent.

use node_agent::main;
