//! The field GF(2⁸) with the polynomial 0x11d, and the Cauchy matrix over it that ISA-L uses. Both are part of
//! the disk format (docs/internals/format-parity.md). Adding is XOR.

use holdfast_core::types::erasure::Code;

/// The power and logarithm tables of GF(2⁸) to the base 2. The powers are stored twice in a row, so that a sum of two
/// logarithms needs no remainder.
const TABLES: ([u8; 510], [u8; 256]) = {
    let (mut powers, mut logarithms) = ([0; 510], [0; 256]);
    let (mut exponent, mut power) = (0, 1_u16);
    while exponent < 255 {
        (powers[exponent], powers[exponent + 255]) = (power as u8, power as u8);
        logarithms[power as usize] = exponent as u8;
        power = (power << 1) ^ if power & 0x80 == 0 { 0 } else { 0x11d };
        exponent += 1;
    }
    (powers, logarithms)
};
static POWERS: [u8; 510] = TABLES.0;
static LOGARITHMS: [u8; 256] = TABLES.1;

fn logarithm(a: u8) -> usize {
    LOGARITHMS[usize::from(a)].into()
}

pub(crate) fn multiply(a: u8, b: u8) -> u8 {
    if a == 0 || b == 0 {
        return 0;
    }
    POWERS[logarithm(a) + logarithm(b)]
}

/// The multiplicative inverse in GF(2⁸). Zero has none, and is never passed.
fn inverse(a: u8) -> u8 {
    POWERS[255 - logarithm(a)]
}

/// The row of the encoding matrix for the fragment `index`: the factor of each data fragment in it.
pub(crate) fn row(code: Code, index: u8) -> Vec<u8> {
    let factor = |data: u8| {
        if index < code.k() {
            u8::from(index == data)
        } else {
            inverse(index ^ data)
        }
    };
    (0..code.k()).map(factor).collect()
}

/// The decoding matrix: for each data fragment, the factors that compute it from the fragments in `indexes`. Returns
/// `None` unless those are k different fragments of the code.
pub(crate) fn decoding_rows(code: Code, indexes: &[u8]) -> Option<Vec<Vec<u8>>> {
    let k = usize::from(code.k());
    if indexes.len() != k || indexes.iter().any(|index| *index >= code.width()) {
        return None;
    }
    // Inverts the fragments' matrix by Gauss-Jordan elimination, with the identity matrix appended on its right.
    let beside_identity = |(at, index): (u8, &u8)| [row(code, *index), row(code, at)].concat();
    let mut rows: Vec<Vec<u8>> = (0..).zip(indexes).map(beside_identity).collect();
    for column in 0..k {
        let found = (column..k).find(|at| rows[*at][column] != 0)?;
        rows.swap(column, found);
        let scale = inverse(rows[column][column]);
        let pivot: Vec<u8> = rows[column].iter().map(|value| multiply(*value, scale)).collect();
        for other in &mut rows {
            let factor = other[column];
            for (value, of_pivot) in other.iter_mut().zip(&pivot) {
                *value ^= multiply(factor, *of_pivot);
            }
        }
        rows[column] = pivot;
    }
    Some(rows.into_iter().map(|row| row[k..].to_vec()).collect())
}
