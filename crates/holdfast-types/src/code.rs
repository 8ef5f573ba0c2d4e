//! Erasure codes, their fragments, and which code fits which bucket (rule E1).

use core::fmt;

/// A Reed-Solomon code with k data and m parity fragments, of which any k give the chunk back.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Code {
    k: u8,
    m: u8,
}

impl Code {
    pub const K_MIN: u8 = 2;
    pub const K_MAX: u8 = 12;
    pub const M_MAX: u8 = 4;

    /// The code with k data and m parity fragments, or `None` unless k is between 2 and 12, and m between 1 and 4 (rule
    /// E1).
    #[must_use]
    pub const fn new(k: u8, m: u8) -> Option<Self> {
        if k >= Self::K_MIN && k <= Self::K_MAX && m >= 1 && m <= Self::M_MAX {
            Some(Self { k, m })
        } else {
            None
        }
    }

    /// The number of data fragments.
    #[must_use]
    pub const fn k(self) -> u8 {
        self.k
    }

    /// The number of parity fragments.
    #[must_use]
    pub const fn m(self) -> u8 {
        self.m
    }

    /// The number of all fragments.
    #[must_use]
    pub const fn width(self) -> u8 {
        self.k + self.m
    }

    /// The code's fragment with this index, or `None` if the code has fewer fragments.
    #[must_use]
    pub const fn fragment(self, index: u8) -> Option<Fragment> {
        if index < self.width() {
            Some(Fragment { code: self, index })
        } else {
            None
        }
    }

    /// All fragments of the code, the data fragments first.
    pub fn fragments(self) -> impl Iterator<Item = Fragment> + Clone {
        (0..self.width()).map(move |index| Fragment { code: self, index })
    }
}

impl fmt::Display for Code {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}+{}", self.k, self.m)
    }
}

/// Names one fragment of a stripe.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Fragment {
    code: Code,
    index: u8,
}

impl Fragment {
    #[must_use]
    pub const fn code(self) -> Code {
        self.code
    }

    /// The fragment's position in its stripe, counted from 0. The data fragments come first.
    #[must_use]
    pub const fn index(self) -> u8 {
        self.index
    }

    #[must_use]
    pub const fn is_parity(self) -> bool {
        self.index >= self.code.k
    }
}

/// Why an erasure code does not fit a bucket (rule E1).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CodeMisfit {
    /// The code has fewer than W - 1 parity fragments, so a write would survive fewer lost disks than this W promises.
    TooLittleParity { w: u8 },
    /// The code has more than N - 1 parity fragments, so the records would be lost before the bodies.
    TooMuchParity { n: u8 },
    /// The bucket has object lock, and the code has only one parity fragment (rule V8).
    Locked,
}

impl CodeMisfit {
    /// Why a bucket with these N and W cannot have the code, if it cannot.
    #[must_use]
    pub fn of(code: Code, (n, w): (u8, u8), is_locked: bool) -> Option<Self> {
        if code.m() >= n {
            Some(Self::TooMuchParity { n })
        } else if code.m() + 1 < w {
            Some(Self::TooLittleParity { w })
        } else {
            (is_locked && code.m() == 1).then_some(Self::Locked)
        }
    }
}

impl fmt::Display for CodeMisfit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Locked => write!(f, "Object lock needs at least 2 parity fragments"),
            Self::TooLittleParity { w } => write!(f, "W={w} needs at least {} parity fragments", w - 1),
            Self::TooMuchParity { n } => write!(f, "N={n} allows at most {} parity fragments", n - 1),
        }
    }
}
