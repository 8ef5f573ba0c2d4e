//! Reads an XML document into a tree of bounded size. Document types are refused, so entities cannot expand.
//!
//! Text stays as it was sent. XML 1.0 would turn a carriage return into a line feed and refuse other control
//! characters. But keys may hold them, and a changed key names another object.

use std::collections::BTreeSet;

use quick_xml::Reader;
use quick_xml::escape::resolve_xml_entity;
use quick_xml::events::Event;

use crate::encoding::headers::{boolean, number};
use crate::error::ErrorCode::{MalformedXML, MissingRequestBodyError};
use crate::error::{S3Error, S3Result};

const DEPTH_MAX: usize = 16;
/// The most elements in an XML document: enough for 10,000 parts, each with all thirteen elements that it can have.
const ELEMENTS_MAX: usize = 140_000;

#[derive(Clone, Default, Debug)]
pub struct Element {
    /// The XML element's name, without a namespace prefix.
    pub name: String,
    pub text: String,
    pub children: Vec<Self>,
}

/// Parses an XML document whose root element must be named `root`.
pub fn parse(document: &[u8], root: &str) -> S3Result<Element> {
    if document.is_empty() {
        return Err(MissingRequestBodyError.because(format!("The request needs the XML document {root}.")));
    }
    let element = only_element(document)?.filter(|element| element.name == root);
    element.ok_or_else(|| malformed(format!("it is not one complete element {root}")))
}

/// Parses an XML document with any root element.
#[must_use]
pub fn parse_any(document: &[u8]) -> Option<Element> {
    only_element(document).ok()?
}

fn only_element(document: &[u8]) -> S3Result<Option<Element>> {
    let mut reader = Reader::from_str(str::from_utf8(document).map_err(|_| malformed("it is not UTF-8"))?);
    reader.config_mut().expand_empty_elements = true;
    let (mut current, mut parents, mut count) = (Element::default(), Vec::new(), 0);
    loop {
        match reader.read_event().map_err(malformed)? {
            Event::Start(tag) => {
                count += 1;
                if count > ELEMENTS_MAX || parents.len() == DEPTH_MAX {
                    return Err(malformed("it has too many elements, or they are nested too deeply"));
                }
                parents.push(std::mem::take(&mut current));
                current.name = String::from_utf8_lossy(tag.local_name().as_ref()).into_owned();
            }
            Event::End(_) => {
                let parent = parents
                    .pop()
                    .ok_or_else(|| malformed("an element ends that never began"))?;
                let child = std::mem::replace(&mut current, parent);
                // Reserves room for exactly one first child, because a `Vec` would grow to four items and quadruple the
                // memory of deeply nested elements.
                current.children.reserve_exact(current.children.is_empty().into());
                current.children.push(child);
            }
            Event::Text(text) => current.text += &text.decode().map_err(malformed)?,
            Event::CData(text) => current.text += &text.decode().map_err(malformed)?,
            Event::GeneralRef(reference) => match reference.resolve_char_ref().map_err(malformed)? {
                Some(character) => current.text.push(character),
                None => {
                    let entity = resolve_xml_entity(&reference.decode().map_err(malformed)?);
                    current.text += entity.ok_or_else(|| malformed("it has an unknown entity"))?;
                }
            },
            Event::DocType(_) => return Err(malformed("it has a DOCTYPE")),
            Event::Eof => break,
            Event::Comment(_) | Event::Decl(_) | Event::PI(_) | Event::Empty(_) => {}
        }
    }
    Ok(current
        .children
        .pop()
        .filter(|_| parents.is_empty() && current.is_empty()))
}

impl Element {
    /// The first child element named `name`.
    pub fn child(&self, name: &str) -> Option<&Self> {
        self.children.iter().find(|child| child.name == name)
    }

    /// The text of the first child element named `name`.
    pub fn child_text(&self, name: &str) -> Option<&str> {
        self.child(name).map(|child| child.text.as_str())
    }

    pub fn is_empty(&self) -> bool {
        self.children.is_empty() && self.text.trim().is_empty()
    }

    /// Removes and returns all child elements named `name`.
    pub fn take_all(&mut self, name: &str) -> Vec<Self> {
        self.children.extract_if(.., |child| child.name == name).collect()
    }

    /// Removes a child element that may occur at most once, and returns its text.
    pub(crate) fn take_text(&mut self, name: &str) -> S3Result<Option<String>> {
        match &mut self.take_all(name)[..] {
            [] => Ok(None),
            [child] if child.children.is_empty() => Ok(Some(std::mem::take(&mut child.text))),
            _ => Err(malformed(format!("{name} must stand once, and hold only text"))),
        }
    }

    pub(crate) fn take_required(&mut self, name: &str) -> S3Result<String> {
        self.take_text(name)?
            .ok_or_else(|| malformed(format!("{} lacks {name}", self.name)))
    }

    /// Removes a child element that may occur at most once, and parses it with `read`, which must consume all of its
    /// children.
    pub(crate) fn take_with<T>(
        &mut self,
        name: &str,
        read: impl FnOnce(&mut Self) -> S3Result<T>,
    ) -> S3Result<Option<T>> {
        let mut all = self.take_all(name);
        let Some(mut child) = all.pop() else { return Ok(None) };
        if !all.is_empty() {
            return Err(malformed(format!("{name} must stand once")));
        }
        let value = read(&mut child)?;
        child.finish()?;
        Ok(Some(value))
    }

    pub(crate) fn take_number(&mut self, name: &str) -> S3Result<Option<u64>> {
        let read =
            |text: String| number(text.trim()).ok_or_else(|| malformed(format!("{name} must be a whole number")));
        self.take_text(name)?.map(read).transpose()
    }

    pub(crate) fn take_truth(&mut self, name: &str) -> S3Result<Option<bool>> {
        let read = |text: String| boolean(&text).ok_or_else(|| malformed(format!("{name} must be true or false")));
        self.take_text(name)?.map(read).transpose()
    }

    /// Gives each child that lacks the element `id` a unique one of the form `rule-N`, as AWS does with rules.
    pub(crate) fn name_children(&mut self, id: &str) {
        let given = self
            .children
            .iter()
            .flat_map(|child| &child.children)
            .filter(|field| field.name == id);
        let taken: BTreeSet<String> = given.map(|field| field.text.clone()).collect();
        let mut free = (1_u64..)
            .map(|number| format!("rule-{number}"))
            .filter(|name| !taken.contains(name));
        for child in &mut self.children {
            child.children.retain(|field| field.name != id || !field.is_empty());
            if child.children.iter().all(|field| field.name != id) {
                child.children.insert(
                    0,
                    Self {
                        name: id.to_owned(),
                        text: free.next().unwrap_or_default(),
                        children: Vec::new(),
                    },
                );
            }
        }
    }

    /// Like [`Self::finish`], but also refuses text. For an element that is valid when empty, whose stray text would
    /// otherwise be ignored.
    pub(crate) fn finish_without_text(self) -> S3Result<()> {
        if !self.text.trim().is_empty() {
            return Err(malformed(format!("{} must hold elements, not text", self.name)));
        }
        self.finish()
    }

    /// Fails if the element still has children that the parser has not consumed, so that none is silently ignored.
    pub(crate) fn finish(self) -> S3Result<()> {
        self.children.first().map_or(Ok(()), |child| {
            Err(malformed(format!("{} has no element {}", self.name, child.name)))
        })
    }
}

pub(crate) fn malformed(why: impl std::fmt::Display) -> S3Error {
    MalformedXML.because(format!(
        "The XML you provided is not valid: {:.200}; nothing was changed.",
        why.to_string()
    ))
}
