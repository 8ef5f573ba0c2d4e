//! The physical drive beneath a data directory, by which an operator finds it in its machine.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The drive beneath a data directory, as far as Linux knows it
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct Drive {
    /// The whole drive, also beneath a partition or a logical volume. A volume that spans drives is named itself
    #[cfg_attr(feature = "openapi", schema(example = "/dev/sdc"))]
    pub device: String,
    pub model: Option<String>,
    pub serial: Option<String>,
    /// Whether this is the drive as last seen in service. Another drive may have its device name by now
    pub is_remembered: bool,
}

impl Drive {
    #[must_use]
    pub const fn new(device: String, model: Option<String>, serial: Option<String>) -> Self {
        Self {
            device,
            model,
            serial,
            is_remembered: false,
        }
    }
}

impl fmt::Display for Drive {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let when = if self.is_remembered { "last seen as " } else { "" };
        write!(f, "{when}{}", self.device)?;
        self.model.iter().try_for_each(|model| write!(f, ", {model}"))?;
        self.serial.iter().try_for_each(|serial| write!(f, ", serial {serial}"))
    }
}
