//! An observation that may be missing.

#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub enum Observed<T> {
    #[default]
    Unknown,
    Known(T),
}

impl<T> Observed<T> {
    pub fn known(&self) -> Option<&T> {
        match self {
            Observed::Unknown => None,
            Observed::Known(value) => Some(value),
        }
    }

    pub fn is(&self, expected: &T) -> bool
    where
        T: PartialEq,
    {
        self.known() == Some(expected)
    }
}
